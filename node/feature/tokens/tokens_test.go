package tokens

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// testNode is a node whose Raft log and RPCs can fail separately.
type testNode struct {
	*store.Store
	t        *testing.T
	registry *registry
	isBehind bool // its Raft log does not advance
	isCutOff bool // it reaches no other node
	syncs    atomic.Int64
}

func (n *testNode) Sync(ctx context.Context) error {
	n.syncs.Add(1)
	if n.isBehind {
		return errors.New("no quorum")
	}
	return n.Store.Sync(ctx)
}

func newCluster(t *testing.T, size int) (*storetest.Log, []*testNode) {
	log := storetest.NewLog(t)
	nodes := make([]*testNode, size)
	for i := range nodes {
		n := &testNode{Store: log.NewNode(nil), t: t}
		n.registry = newRegistry(n, func() bool { return true }, func(ctx context.Context, revision uint64) (reports []report) {
			for _, other := range nodes {
				if r, err := other.registry.report(ctx, revision); err == nil && other != n && !n.isCutOff {
					reports = append(reports, r)
				}
			}
			return reports
		})
		nodes[i] = n
	}
	return log, nodes
}

func newNode(t *testing.T) *testNode {
	_, nodes := newCluster(t, 1)
	return nodes[0]
}

// inFakeTime runs a test in parallel, with a clock that passTime advances.
func inFakeTime(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

func passTime(d time.Duration) { <-time.After(d) }

func newWrite() admin.WriteOptions {
	return admin.WriteOptions{RequestID: admin.NewRequestID(), Actor: "root"}
}

func (n *testNode) create(name, expires string) string {
	n.t.Helper()
	result, err := n.registry.create(n.t.Context(), newWrite(), CreateRequest{Name: name, Role: admin.RoleAdmin, Expires: expires})
	if err != nil {
		n.t.Fatal(err)
	}
	return result.Token
}

func (n *testNode) revoke(name string) {
	n.t.Helper()
	if _, err := n.registry.revoke(n.t.Context(), newWrite(), name); err != nil {
		n.t.Fatal(err)
	}
}

// expect checks that the result of verifying a token contains want.
func (n *testNode) expect(token, want string) {
	n.t.Helper()
	name, role, err := n.registry.verify(n.t.Context(), token)
	got := name + " is " + string(role)
	if err != nil {
		got = fmt.Sprintf("%s: %v", admin.CodeOf(err), err)
	}
	if !strings.Contains(got, want) || (err != nil && role != "") {
		n.t.Errorf("got %q with the role %q, want %q", got, role, want)
	}
}

func (n *testNode) expectNames(want ...string) {
	n.t.Helper()
	list, err := n.registry.list()
	var got []string
	for _, info := range list {
		got = append(got, info.Name)
	}
	if err != nil || !slices.Equal(got, want) {
		n.t.Errorf("got the tokens %q, %v; want %q", got, err, want)
	}
}

func TestStoredFormat(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		log, nodes := newCluster(t, 1)
		w := admin.WriteOptions{RequestID: "1", Actor: "root"}
		result, err := nodes[0].registry.create(t.Context(), w, CreateRequest{Name: "ci", Role: admin.RoleOperator, Expires: "1d"})
		if err != nil {
			t.Fatal(err)
		}
		hash := hashOf(result.Token)
		log.Expect("token/all", storetest.Stored{Backup: true, Data: `{"version":1,"tokens":[{"name":"ci","role":"operator","hashes":["` + hash +
			`"],"created":"2000-01-01T00:00:00Z","created_by":"root","expires":"2000-01-02T00:00:00Z","request_id":"1"}]}`})
		passTime(time.Second)
		if _, err := nodes[0].registry.revoke(t.Context(), admin.WriteOptions{RequestID: "2"}, "ci"); err != nil {
			t.Fatal(err)
		}
		log.Expect("token/revoked/"+hash, storetest.Stored{
			Backup: true,
			Data:   `{"version":1,"name":"ci","revoked":"2000-01-01T00:00:01Z","expires":"2000-01-02T00:00:00Z","request_id":"2"}`,
		})
		if got := hashOf("abc"); got != "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" {
			t.Errorf("the hash is not SHA-256: %s", got)
		}
	})
}

func TestTokenExpiresAndIsCleanedUp(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newNode(t)
		token := n.create("ci", "1h")
		permanent := n.create("permanent", "never")
		n.create("revoked", "1h")
		n.revoke("revoked")
		n.expect(token, "ci is admin")
		n.expect(token[:len(token)-1], "Unauthorized: the token is unknown")
		n.expect(admin.TokenPrefix+hashOf(token), "Unauthorized: the token is unknown")
		passTime(time.Hour)
		n.expect(token, `Unauthorized: token "ci" expired`)
		n.expectNames("ci", "permanent")
		passTime(expiredRetention)
		n.expectNames("permanent")
		n.create("next", "")
		if stored := n.registry.newest().Tokens; len(stored) != 2 || len(n.List(revocationPrefix)) != 0 {
			t.Errorf("still stored: %+v, %v", stored, n.List(revocationPrefix))
		}
		n.expect(permanent, "permanent is admin")
	})
}

func TestNodeWhoseLogDoesNotAdvanceFollowsTheOthers(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		log, nodes := newCluster(t, 2)
		healthy := nodes[0]
		behind := nodes[1]
		old := healthy.create("old", "")
		behind.expect(old, "old is admin")
		log.CutOff(1)
		behind.isBehind = true

		added := healthy.create("added", "")
		behind.expect(added, "added is admin")
		healthy.revoke("old")
		passTime(maxCheckAge)
		behind.expect(old, "Unauthorized")
		if err := behind.registry.awaitQuorum(t.Context(), time.Now()); err != nil {
			t.Errorf("the other node does not confirm the tokens: %v", err)
		}
		healthy.expect(behind.create("written-there", ""), "written-there is admin")

		behind.isCutOff = true
		passTime(maxCheckAge)
		behind.expect(old, "NoQuorum") // it keeps what it has fetched
		behind.expect(added, "added is admin")
		behind.expect(healthy.create("later", ""), "NoQuorum")
		if behind.registry.awaitQuorum(t.Context(), time.Now()) == nil {
			t.Error("a node that is cut off takes its tokens for current")
		}
	})
}

func TestUnknownTokensShareChecks(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	began := time.Now()
	var clients sync.WaitGroup
	for range 200 {
		clients.Go(func() { n.expect(newValue(), "unknown") })
	}
	clients.Wait()
	if limit := 1 + int64(time.Since(began)/minCheckInterval); n.syncs.Load() > limit {
		t.Errorf("%d calls to the leader, want at most %d", n.syncs.Load(), limit)
	}
}

func TestRetriedRequestsApplyOnce(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newNode(t)
		q := CreateRequest{Name: "ci", Role: admin.RoleAdmin}
		creation := newWrite()
		var values []string
		for attempt := range maxHashes + 1 {
			result, err := n.registry.create(t.Context(), creation, q)
			if (err == nil) != (attempt < maxHashes) {
				t.Fatalf("attempt %d: %v", attempt, err)
			}
			values = append(values, result.Token)
		}
		values = values[:maxHashes]
		n.expectNames("ci")
		for _, value := range values {
			n.expect(value, "ci is admin")
		}

		revoking := newWrite()
		if _, err := n.registry.revoke(t.Context(), revoking, "ci"); err != nil {
			t.Fatal(err)
		}
		n.revoke("ci") // again
		next := n.create("ci", "")
		if _, err := n.registry.revoke(t.Context(), revoking, "ci"); err != nil {
			t.Fatal(err)
		}
		n.expect(next, "ci is admin")
		for _, value := range values {
			n.expect(value, `Unauthorized: token "ci" was revoked`)
		}
		if _, err := n.registry.create(t.Context(), newWrite(), q); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("another request with the same name: %v", err)
		}
		if _, err := n.registry.revoke(t.Context(), newWrite(), "cd"); err == nil || err.Error() != `token "cd" not found; choose from: ci` {
			t.Errorf("an unknown name: %v", err)
		}
	})
}

func TestLargestListFitsAndLimitIsEnforced(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newNode(t)
		var list tokenList
		for i := range MaxTokens {
			list.Tokens = append(list.Tokens, record{
				Name:      fmt.Sprintf("%0*d", maxNameLen, i),
				Role:      admin.RoleOperator,
				Hashes:    slices.Repeat([]string{hashOf(newValue())}, maxHashes),
				Created:   time.Now(),
				CreatedBy: strings.Repeat("<", 64) + strings.Repeat("x", 100),
				Expires:   time.Now().Add(time.Hour),
				RequestID: admin.NewRequestID(),
			})
		}
		if _, err := n.Write(t.Context(), storedTokens.Put(&list)); err != nil {
			t.Fatal(err)
		}
		_, err := n.registry.create(t.Context(), newWrite(), CreateRequest{Name: "more", Role: admin.RoleViewer})
		if err == nil || !strings.Contains(err.Error(), "200 tokens, which is the limit") {
			t.Errorf("got %v", err)
		}
		passTime(time.Hour)
		n.create("more", "")
	})
}

func TestNewerFormatDeniesAndIsKept(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		log, nodes := newCluster(t, 1)
		n := nodes[0]
		token := n.create("ci", "")
		storetest.Put(t, n.Store, storedTokens.Key, `{"version":2}`)
		n.expect(token, "NodeVersionsTooOld")
		if _, err := n.registry.create(t.Context(), newWrite(), CreateRequest{Name: "a", Role: admin.RoleViewer}); err == nil {
			t.Error("a token was created")
		}
		log.Expect(storedTokens.Key, storetest.Stored{Data: `{"version":2}`})
	})
}

// restore imports a backup. Without adjusts, it does what a version of weir without tokens does.
func (n *testNode) restore(archive *store.Archive, adjusts bool) (warnings []string) {
	n.t.Helper()
	plan, err := n.PlanImport(archive)
	if err == nil && adjusts {
		warnings, err = n.registry.adjustRestore(plan)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	for _, writes := range plan.Batches() {
		if _, err := n.Write(n.t.Context(), writes...); err != nil {
			n.t.Fatal(err)
		}
	}
	return warnings
}

func TestRestoreBringsBackNoRevokedToken(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		log, nodes := newCluster(t, 1)
		n := nodes[0]
		backUp := func() *store.Archive {
			archive, err := n.Export(log.State())
			if err != nil {
				t.Fatal(err)
			}
			return archive
		}
		kept := n.create("kept", "")
		revoked := n.create("revoked", "")
		older := backUp()
		n.revoke("revoked")
		later := n.create("later", "")
		newer := backUp()

		if warnings := n.restore(older, true); warnings != nil {
			t.Errorf("warnings: %q", warnings)
		}
		n.expectNames("kept", "later")
		n.expect(later, "later is admin")
		n.expect(revoked, "was revoked")
		n.restore(older, false)
		n.expectNames("kept")
		n.expect(revoked, "was revoked")

		rebuilt := newNode(t)
		own := rebuilt.create("later", "")
		if warnings := rebuilt.restore(older, true); len(warnings) != 1 || !strings.Contains(warnings[0], "now valid: kept, revoked;") {
			t.Errorf("warnings: %q", warnings)
		}
		if warnings := rebuilt.restore(newer, true); len(warnings) != 1 || !strings.Contains(warnings[0], `"later" was not restored`) {
			t.Errorf("warnings: %q", warnings)
		}
		rebuilt.restore(older, true)
		rebuilt.expect(kept, "kept is admin")
		rebuilt.expect(own, "later is admin")
		rebuilt.expect(revoked, "was revoked")
	})
}

func TestRecoveryListsValidTokens(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newNode(t)
		svc := &Service{registry: n.registry}
		if warning := svc.RecoveryWarning(); warning != "" {
			t.Errorf("without tokens: %s", warning)
		}
		n.create("expired", "1h")
		n.create("revoked", "never")
		n.create("ci", "never")
		n.revoke("revoked")
		passTime(time.Hour)
		if warning := svc.RecoveryWarning(); !strings.Contains(warning, "are valid: ci;") {
			t.Error(warning)
		}
	})
}

func TestExpiryNotices(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var got []string
	for _, notice := range expiryNotices([]Info{
		{Name: "permanent", Created: now.Add(-day)},
		{Name: "new", Created: now, Expires: now.Add(time.Hour)},
		{Name: "soon", Created: now.Add(-80 * day), Expires: now.Add(10 * day)},
		{Name: "next-month", Created: now.Add(-900 * day), Expires: now.Add(30 * day)},
		{Name: "expired", Created: now.Add(-day), Expires: now, Expired: true},
	}, now) {
		got = append(got, notice.ID)
	}
	if !slices.Equal(got, []string{"token_expiry/soon"}) {
		t.Errorf("got %q", got)
	}
}

func TestInvalidRequests(t *testing.T) {
	t.Parallel()
	token := newValue()
	requests := []CreateRequest{{Name: "a"}, {Name: "a", Role: admin.RoleLocal}, {Name: "a", Role: admin.RoleAdmin, Expires: "0"}}
	for _, name := range []string{"", "a b", "a\x1bb", "a/b", "..", "-a", "jörg", "a:b", strings.Repeat("a", maxNameLen+1), token} {
		requests = append(requests, CreateRequest{Name: name, Role: admin.RoleAdmin})
	}
	for _, q := range requests {
		if err := q.Validate(); admin.CodeOf(err) != admin.BadRequest || strings.Contains(err.Error(), token[:20]) {
			t.Errorf("%+v: got %v", q, err)
		}
	}
	if err := CheckName("ann.lee-2@example_1.com"); err != nil {
		t.Error(err)
	}
}

func FuzzParseLifetime(f *testing.F) {
	const invalid = -1
	examples := map[string]time.Duration{
		"never": 0, "90": 90 * time.Second, "1h30m": 90 * time.Minute, "90d": 90 * day, "2w": 14 * day, "100y": maxLifetime,
		"": invalid, "0": invalid, "0d": invalid, "-1h": invalid, "1ms": invalid, "d": invalid, "101y": invalid, "99999999999999999d": invalid,
	}
	for text := range examples {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseLifetime(text)
		if err != nil {
			got = invalid
		} else if text != "never" && (got < time.Second || got > maxLifetime) {
			t.Errorf("%q: got %v", text, got)
		}
		if want, isExample := examples[text]; isExample && got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	})
}
