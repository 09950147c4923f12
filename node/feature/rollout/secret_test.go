package rollout

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// usesKey is a version that refers to the secret "key". A testNode serves the secret's value in place of its text.
const usesKey = "return $secret_key;"

// withSecretInUse runs a test on a cluster whose current version, 2, uses the secret "key" with the value "old".
func withSecretInUse(t *testing.T, test func(*testing.T, *testCluster)) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		if result, err := c.setKey(newWrite(), "old", 0); err != nil || !result.Changed || result.Rollout != nil {
			t.Fatalf("set an unused secret: %+v, %v", result, err)
		}
		c.mustReach(c.apply(usesKey, 0), Done)
		test(t, c)
	})
}

func (c *testCluster) setKey(w admin.WriteOptions, value string, watch time.Duration) (SecretResult, error) {
	return c.service().SetSecret(c.t.Context(), w, "key", SetSecretRequest{Value: value, WatchMS: new(watch.Milliseconds())})
}

func (c *testCluster) rollOutKey(value string, watch time.Duration) Rollout {
	c.t.Helper()
	result, err := c.setKey(newWrite(), value, watch)
	return c.started(Result{Rollout: result.Rollout}, err)
}

// expectKey checks that all nodes serve a value, and that it is the stored one.
func (c *testCluster) expectKey(want string) {
	c.t.Helper()
	<-time.After(5 * time.Second)
	for _, n := range c.nodes {
		c.mu.Lock()
		got := n.text
		c.mu.Unlock()
		if got != want {
			c.t.Errorf("node %s serves %q, want %q", n.name, got, want)
		}
	}
	stored, _, err := secretDocument("key").Read(c.nodes[2].store)
	if err != nil || stored.Current.Value != want || stored.Pending != nil {
		c.t.Errorf("stored %+v, %v; want %q", stored, err, want)
	}
}

func (c *testCluster) rollBackTo(version int) Rollout {
	c.t.Helper()
	return c.mustReach(c.started(c.service().Rollback(c.t.Context(), newWrite(), RollbackRequest{Version: version})), Done)
}

func TestSecretChangeRollsOutLikeVersion(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		r := c.mustReach(c.rollOutKey("broken", DefaultCanaryPeriod), WatchingCanary)
		if _, err := c.setKey(newWrite(), "old", 0); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("the old value during the rollout of a new one: %v", err)
		}
		if list, err := c.service().ListSecrets(); err != nil || !list.Secrets[0].RollingOut || !list.Secrets[0].InUse {
			t.Errorf("listed %+v, %v", list, err)
		}
		c.mustReach(r, RolledBack)
		c.expectKey("old")
		c.mustReach(c.rollOutKey("new", DefaultCanaryPeriod), Done)
		c.expectKey("new")
		c.expectServed("[first old broken old new] [first old new] [first old new]")

		if same, err := c.setKey(newWrite(), "new", 0); err != nil || same.Changed || same.Rollout != nil {
			t.Errorf("the same value: %+v, %v", same, err)
		}
		if same, err := c.service().Apply(t.Context(), newWrite(), request(usesKey, 0)); err != nil || same.Rollout != nil {
			t.Errorf("the same files: %+v, %v", same, err)
		}
		if diff, err := c.service().DiffWithCurrent(&request(usesKey, 0).Bundle); err != nil || len(diff.Files) != 0 {
			t.Errorf("drift: %+v, %v", diff, err)
		}
	})
}

func TestRollbackKeepsSecrets(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.rollOutKey("new", 0), Done)
		_, err := c.service().Rollback(t.Context(), newWrite(), RollbackRequest{})
		if text := fmt.Sprint(err); !strings.Contains(text, `"weir secret set key"`) || !strings.Contains(text, `"weir config rollback 1"`) {
			t.Errorf("rollback of the secret's version: %v", err)
		}
		c.mustReach(c.apply("fourth", 0), Done)
		if r := c.rollBackTo(2); !strings.HasSuffix(r.Note, "keep their present values: key") {
			t.Errorf("note %q", r.Note)
		}
		c.expectKey("new")
	})
}

func TestNodeThatMissedSecretChangeAndRollbackReloads(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		reconnect := c.log.CutOff(1)
		c.mu.Lock()
		c.nodes[1].lacks = needsToTakePart
		c.mu.Unlock()
		c.mustReach(c.rollOutKey("new", 0), Done)
		c.rollBackTo(2)
		reconnect()
		c.expectKey("new")
	})
}

func TestSecretChangeSurvivesLeaderInEachPhase(t *testing.T) {
	for _, phase := range []Phase{Validating, WatchingCanary, Activating, RollingBack} {
		for leader := range 2 {
			withSecretInUse(t, func(t *testing.T, c *testCluster) {
				c.log.Leader.Store(int32(leader))
				r := c.mustReach(c.rollOutKey(map[bool]string{false: "new", true: "broken"}[phase == RollingBack], time.Second), phase)
				c.nodes[leader].kill()
				c.log.Leader.Store(2)
				r = c.await(r, Done)
				c.nodes[leader].start()
				c.expectKey(map[Phase]string{Done: "new", RolledBack: "old"}[r.Phase])
			})
		}
	}
}

func TestRepeatedSecretRequestChangesNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		first := newWrite()
		removal := newWrite()
		for range 2 {
			_, setErr := c.setKey(first, "first value", 0)
			_, removeErr := c.service().RemoveSecret(t.Context(), removal, "key")
			_, laterErr := c.setKey(newWrite(), "old", 0)
			if setErr != nil || removeErr != nil || laterErr != nil {
				t.Fatal(setErr, removeErr, laterErr)
			}
		}
		if _, err := c.setKey(first, "first value", 0); err != nil {
			t.Fatal(err)
		}
		c.mustReach(c.apply(usesKey, 0), Done)
		c.expectKey("old")

		w := newWrite()
		for range 2 {
			result, err := c.setKey(w, "new", 0)
			if r := c.mustReach(c.started(Result{Rollout: result.Rollout}, err), Done); r.Version != 3 {
				t.Errorf("version %d, want 3", r.Version)
			}
		}
		if _, err := c.setKey(w, "other", 0); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("the request ID with another value: %v", err)
		}
		c.expectKey("new")
	})
}

func TestConcurrentSecretChangeAndApplyEndWithOneValue(t *testing.T) {
	for range 10 {
		withCluster(t, func(t *testing.T, c *testCluster) {
			if _, err := c.setKey(newWrite(), "old", 0); err != nil {
				t.Fatal(err)
			}
			var commands sync.WaitGroup
			var setErr, applyErr error
			commands.Go(func() { _, applyErr = c.nodes[1].service.Apply(t.Context(), newWrite(), request(usesKey, 0)) })
			commands.Go(func() { _, setErr = c.setKey(newWrite(), "new", 0) })
			commands.Wait()
			if applyErr != nil || (setErr != nil && admin.CodeOf(setErr) != admin.Conflict) {
				t.Fatal(applyErr, setErr)
			}
			c.expectKey(map[bool]string{true: "new", false: "old"}[setErr == nil])
		})
	}
}

func TestSecretInUseCannotBeRemoved(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		expectRemoval := func(when string, want admin.ErrorCode) {
			t.Helper()
			if _, err := c.service().RemoveSecret(t.Context(), newWrite(), "key"); admin.CodeOf(err) != want {
				t.Errorf("%s: %v, want %q", when, err, want)
			}
		}
		expectRemoval("in the current version", admin.Conflict)
		c.mustReach(c.apply("# "+usesKey, 0), Done)
		r := c.mustReach(c.apply(usesKey+" ", time.Second), WatchingCanary)
		expectRemoval("in the version being rolled out", admin.Conflict)
		c.mustReach(r, Done)
		c.rollBackTo(3)
		expectRemoval("in a comment", "")
		expectRemoval("twice", admin.NotFound)
		if left := c.nodes[0].store.List(secretKeyPrefix); left != nil {
			t.Errorf("documents %v are left", left)
		}
	})
}

func TestSecretChangesDoNotDisplaceEarlierFiles(t *testing.T) {
	testtier.NoRace(t)
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		for i := range maxVersions + 2 {
			c.mustReach(c.rollOutKey(fmt.Sprint("value ", i), 0), Done)
		}
		if status, err := c.service().Status(t.Context()); err != nil || len(status.Versions) != maxVersions {
			t.Errorf("%d versions, %v", len(status.Versions), err)
		}
		c.rollBackTo(1)
	})
}

func TestRestoreOfSecrets(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		s := c.nodes[0].store
		r := c.mustReach(c.rollOutKey("new", time.Second), WatchingCanary)
		archive, err := s.Export(c.log.State())
		if err != nil {
			t.Fatal(err)
		}
		c.mustReach(r, Done)
		restore := func(a *store.Archive) string {
			plan, err := s.PlanImport(a)
			if err != nil {
				t.Fatal(err)
			}
			warnings, err := c.service().AdjustRestore(plan)
			for _, batch := range plan.Batches() {
				if err == nil {
					_, err = s.Write(t.Context(), batch...)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			return strings.Join(warnings, "\n")
		}
		withoutVersions := &store.Archive{Documents: slices.DeleteFunc(slices.Clone(archive.Documents), func(d store.ArchivedDocument) bool {
			return d.Key == catalogKey
		})}
		if warnings := restore(withoutVersions); !strings.Contains(warnings, `secret "key" was kept`) {
			t.Errorf("without versions: %s", warnings)
		}
		c.expectKey("new")
		if warnings := restore(archive); !strings.Contains(warnings, `secret "key" has the backup's value again`) {
			t.Errorf("with versions: %s", warnings)
		}
		c.expectKey("old")
	})
}

func TestSecretFormat(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		w := admin.WriteOptions{RequestID: "id", Actor: "test"}
		if _, err := c.setKey(w, "old", 0); err != nil {
			t.Fatal(err)
		}
		c.log.Expect("secret/key", storetest.Stored{
			Data:         `{"version":1,"current":{"value":"old","request_id":"id","actor":"test on c","updated":"2000-01-01T00:00:00Z"}}`,
			Confidential: true,
			Backup:       true,
		})
		storetest.Put(t, c.nodes[0].store, "secret/key", `{"version":2}`)
		synctest.Wait()
		if _, err := c.setKey(newWrite(), "new", 0); err == nil {
			t.Error("a document of a newer format was replaced")
		}
	})
}

func TestNumberOfSecretsIsLimited(t *testing.T) {
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		var writes []store.Write
		for i := range MaxSecrets - 1 {
			writes = append(writes, (&storedSecret{Current: secretValue{Value: "x"}}).write(fmt.Sprint(i)))
		}
		if _, err := c.nodes[0].store.Write(t.Context(), writes...); err != nil {
			t.Fatal(err)
		}
		if _, err := c.service().SetSecret(t.Context(), newWrite(), "more", SetSecretRequest{Value: "x"}); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("one more secret: %v", err)
		}
		c.mustReach(c.rollOutKey("new", 0), Done)
	})
}

func TestClientCannotSupplySecrets(t *testing.T) {
	var req ApplyRequest
	if err := admin.DecodeJSON([]byte(`{"Secrets":{"key":"forged"}}`), &req); err == nil {
		t.Errorf("decoded %+v", req)
	}
	if text, _ := json.Marshal(bundle.Bundle{Secrets: map[string]string{"key": "marker"}}); strings.Contains(string(text), "marker") {
		t.Errorf("encoded %s", text)
	}
	withSecretInUse(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply(usesKey, 0, bundle.File{Name: "@secret/key", Data: []byte("forged"), Hidden: true}), Done)
		c.expectKey("old")
	})
}

func TestInvalidSecrets(t *testing.T) {
	for value, want := range map[string]string{
		"":                                    "empty",
		strings.Repeat("x", MaxSecretBytes+1): "longer than 8192 bytes",
		"MARK\r\nHost: a":                     "split a header",
		"MARK\x00":                            "control character",
		"MARK\u200b":                          "invisible",
		"MARK\xff":                            "base64",
		"MARK ":                               "space",
		"(hidden)":                            "real value",
		"päss word $host \"'\\":               "<nil>",
		strings.Repeat("x", MaxSecretBytes):   "<nil>",
	} {
		if got := fmt.Sprint((&SetSecretRequest{Value: value}).Validate()); !strings.Contains(got, want) || strings.Contains(got, "MARK") {
			t.Errorf("%.20q: got %s, want %q", value, got, want)
		}
	}
	for _, name := range []string{"", "api-MARK", "a/MARK", "MARK" + strings.Repeat("x", MaxSecretNameLen)} {
		if _, err := ParseSecretName(name); err == nil || strings.Contains(err.Error(), "MARK") {
			t.Errorf("name %q: %v", name, err)
		}
	}
}
