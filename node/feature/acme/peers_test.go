package acme

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// fakeCluster is a node's view of a cluster with at most one other node. The zero value is a healthy standalone node.
type fakeCluster struct {
	mu          sync.Mutex
	lacks       capability.Set
	uncommitted bool
	peer        *Peer
	peerManager *Manager // nil if the peer does not respond
}

func (c *fakeCluster) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *fakeCluster) setPeer(m *Manager, has capability.Set) {
	c.update(func() {
		c.peer = &Peer{ID: "2", Name: "lb2", Capabilities: has}
		c.peerManager = m
	})
}

func (c *fakeCluster) OtherNodes() (list []Peer) {
	c.update(func() {
		if c.peer != nil {
			list = []Peer{*c.peer}
		}
	})
	return list
}

func (c *fakeCluster) SelfCapabilities() (has capability.Set) {
	c.update(func() { has = capability.All &^ c.lacks })
	return has
}

func (c *fakeCluster) RunsCommittedConfig() (committed bool) {
	c.update(func() { committed = !c.uncommitted })
	return committed
}

func (c *fakeCluster) Call(ctx context.Context, _, method string, body []byte) ([]byte, error) {
	var peer *Manager
	c.update(func() { peer = c.peerManager })
	switch {
	case peer == nil:
		return nil, errors.New("connection refused")
	case method == OpenChallengesRPC:
		return peer.HandleOpenChallenges(ctx, body)
	}
	return peer.HandleConfirmChallenges(ctx, body)
}

const behind = capability.All &^ capability.FollowsLog

func TestValidationWaitsOnlyWhileANodeCanCatchUp(t *testing.T) {
	t.Parallel()
	const delay = 5 * time.Second
	list := []challenge{{Type: config.ChallengeHTTP01, Name: "a.test", Token: "token", KeyAuthorization: "token.key"}}
	stored := (&order{Challenges: list}).toStoreWrite("id")
	for name, c := range map[string]struct {
		peerIssuer    string
		before, after capability.Set
		receives      bool
		want          time.Duration
		wantProblem   string
	}{
		"slow":                {"", capability.All, capability.All, true, delay, ""},
		"dies":                {"", capability.All, 0, false, delay, "node lb2 is unreachable"},
		"dead":                {"", 0, 0, false, 0, "node lb2 is unreachable"},
		"stops following":     {"", capability.All, behind, false, delay, "node lb2 does not follow the Raft log"},
		"impaired":            {"", behind, behind, false, impairedConfirmationTimeout, "node lb2 does not follow the Raft log"},
		"stuck, old binary":   {"", capability.All, capability.All, false, confirmationTimeout, "node lb2 has not received the challenge"},
		"other configuration": {"challenge tls-alpn;", capability.All, capability.All, true, confirmationTimeout, "does not use ACME"},
	} {
		synctest.Test(t, func(t *testing.T) {
			peer := newTestManager(t, c.peerIssuer, nil)
			cluster := &fakeCluster{}
			cluster.setPeer(peer, c.before)
			m := newTestManager(t, "", cluster)
			start := time.Now()
			mustWrite(t, m.opts.Store, stored)
			event := time.AfterFunc(delay, func() {
				cluster.setPeer(peer, c.after)
				if c.receives {
					mustWrite(t, peer.opts.Store, stored)
				}
			})
			defer event.Stop()
			problems, err := m.awaitConfirmations(t.Context(), list)
			got := strings.Join(problems, "; ")
			took := time.Since(start).Truncate(time.Second)
			if err != nil || took != c.want || (got == "") != (c.wantProblem == "") || !strings.Contains(got, c.wantProblem) {
				t.Errorf("%s: got %q, %v after %v, want %q after %v", name, got, err, took, c.wantProblem, c.want)
			}
		})
	}
}

func TestValidationWaitsForJoiningReplicas(t *testing.T) {
	t.Parallel()
	list := []challenge{{Type: config.ChallengeHTTP01, Name: "a.test", Token: "token", KeyAuthorization: "token.key"}}
	for _, joinTime := range []time.Duration{0, 5 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := newTestManager(t, "", &fakeCluster{})
			start := time.Now()
			m.opts.HasJoiningReplicas = func() bool { return time.Since(start) < joinTime }
			mustWrite(t, m.opts.Store, (&order{Challenges: list}).toStoreWrite("id"))
			problems, err := m.awaitConfirmations(t.Context(), list)
			took := time.Since(start).Truncate(time.Second)
			if err != nil || took != min(joinTime, confirmationTimeout) || (problems != nil) != (joinTime > confirmationTimeout) {
				t.Errorf("with a replica that joins after %v: got %q, %v after %v", joinTime, problems, err, took)
			}
		})
	}
}

func TestNodeThatIsBehindAnswersFetchedChallenges(t *testing.T) {
	t.Parallel()
	withToken := func(token string) store.Write {
		return (&order{Challenges: []challenge{{config.ChallengeHTTP01, "a.test", token, token + ".key"}}}).toStoreWrite("id")
	}
	leader := newTestManager(t, "", nil)
	cluster := &fakeCluster{}
	cluster.setPeer(leader, capability.All)
	m := newTestManager(t, "", cluster)
	mustWrite(t, leader.opts.Store, withToken("fetched"))
	mustWrite(t, m.opts.Store, withToken("stored"))
	for _, lacks := range []capability.Set{capability.FollowsLog, 0} {
		cluster.lacks = lacks
		m.fetchChallengesIfBehind(t.Context())
		fetched := m.opts.Responder.HTTP01Response([]byte("fetched")) != nil
		stored := m.opts.Responder.HTTP01Response([]byte("stored")) != nil
		if fetched != (lacks != 0) || stored == fetched {
			t.Errorf("lacking %v, the node answers the fetched challenge: %v, the stored one: %v", lacks.Names(), fetched, stored)
		}
	}
}

func TestFailureAtImpairedNodeIsRetriedWithinTheCALimit(t *testing.T) {
	t.Parallel()
	runWithCA(t, "frozen", func(t *testing.T, n *testNode) {
		n.cluster.setPeer(nil, behind)
		n.ca.setFaults(endValidations(acme.StatusInvalid, acme.StatusInvalid, "timeout"))
		n.start("", "a.test")
		n.awaitFailures(3, 2*time.Minute)
		n.pass(58 * time.Minute)
		if status := n.status(); status.Failures != 5 || !strings.Contains(status.LastError, "node lb2 does not follow the Raft log") {
			t.Errorf("after an hour: %+v, want 5 failures and the node's name", status)
		}
		n.ca.setFaults(caFaults{})
		n.awaitIssuance(30 * time.Minute)
	})
}

func TestCanaryRenewsOnlyCommittedCertificates(t *testing.T) {
	t.Parallel()
	runWithCA(t, "canary", func(t *testing.T, n *testNode) {
		n.start("", "a.test")
		n.awaitIssuance(time.Minute)
		canary, err := loadConfig("", nil) // has another certificate
		if err != nil {
			t.Fatal(err)
		}
		n.cluster.update(func() { n.cluster.uncommitted = true })
		n.manager.SetConfig(canary)
		n.requestRenewal()
		n.awaitIssuance(time.Minute)
		if ids := certs.IDs(n.store); len(ids) != 1 || len(n.store.List(scheduleKeyPrefix)) != 1 {
			t.Errorf("the canary's certificate was ordered: %v", n.store.List(""))
		}
	})
}

func TestUncommittedConfigurationDeletesNoCertificate(t *testing.T) {
	t.Parallel()
	runWithCA(t, "canary", func(t *testing.T, n *testNode) {
		n.start("", "a.test")
		n.awaitIssuance(time.Minute)
		n.cluster.update(func() { n.cluster.uncommitted = true })
		mustWrite(t, n.store, renewalSchedule{}.toStoreWrite("unknown", 0))
		n.pass(certificateCleanupInterval + time.Minute)
		if len(n.store.List(scheduleKeyPrefix)) != 2 {
			t.Fatal("the schedule was deleted")
		}
		n.cluster.update(func() { n.cluster.uncommitted = false })
		n.await("cleanup", time.Minute, func() bool { return len(n.store.List(scheduleKeyPrefix)) == 1 })
	})
}
