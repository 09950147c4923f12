package rollout

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

// testCluster is three services on one in-memory log, in fake time. It is for faults at an exact step, edited catalogs, older
// nodes, and many versions or requests. cluster-test/simulation has rollouts on whole nodes.
type testCluster struct {
	t     *testing.T
	log   *storetest.Log
	nodes []*testNode
	mu    sync.Mutex // guards the fields of the nodes

}

// testNode implements Host and Cluster. It refuses the text "invalid on NAME". Each load takes loadTime.
type testNode struct {
	*testCluster
	name    string
	store   *store.Store
	service *Service
	stop    func() // nil while the node is down
	text    string
	served  []string
	testClients

	lacks        capability.Set // what the node reports as missing
	isolated     bool           // other nodes cannot call it
	unloadable   []string       // texts that fail to load
	failureDelay time.Duration  // how long such a failure takes
}

const loadTime = 150 * time.Millisecond

func withCluster(t *testing.T, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, log: storetest.NewLog(t)}
		for _, name := range []string{"a", "b", "c"} {
			c.nodes = append(c.nodes, &testNode{testCluster: c, name: name, store: c.log.NewNode(nil)})
		}
		for _, n := range c.nodes {
			n.start()
			defer n.kill()
		}
		c.mustReach(c.apply("first", 0), Done)
		test(t, c)
	})
}

func (n *testNode) start() {
	s := New(Options{Store: n.store, Host: n, Cluster: n, Log: errorlog.NewFuncLogger(errorlog.Emerg, func(errorlog.Level, uint64, string) {})})
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	n.mu.Lock()
	n.service = s
	n.mu.Unlock()
	if err := n.Activate(ctx); err != nil { // start with the node's own file
		s.RecordActivation(&config.SharedConfig{}, TargetVersion{})
	}
	n.mu.Lock()
	n.stop = func() { cancel(); running.Wait() }
	n.mu.Unlock()
	running.Go(func() { s.Run(ctx) })
}

func (n *testNode) kill() {
	n.mu.Lock()
	stop := n.stop
	n.stop = nil
	n.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (n *testNode) Validate(_ context.Context, b *bundle.Bundle, o ValidateOptions) ([]string, error) {
	<-time.After(loadTime)
	if string(b.Files[0].Data) == "outage on "+n.name {
		if o.Force || o.UndoesCurrent {
			return []string{"the version closes port 80"}, nil
		}
		return nil, OutageError{"the version closes port 80"}
	}
	if string(b.Files[0].Data) == "invalid on "+n.name {
		return nil, errors.New("unknown directive")
	}
	return nil, n.load(b)
}

func (n *testNode) load(b *bundle.Bundle) error {
	n.mu.Lock()
	fails := b != nil && slices.Contains(n.unloadable, string(b.Files[0].Data))
	delay := n.failureDelay
	n.mu.Unlock()
	if !fails {
		return nil
	}
	<-time.After(delay)
	return errors.New("host not found")
}

func (n *testNode) Activate(context.Context) error {
	target, err := n.service.TargetVersion()
	if err == nil {
		err = n.load(target.Bundle)
	}
	if err != nil {
		return err
	}
	<-time.After(loadTime)
	n.Traffic()
	if target.Bundle != nil {
		n.mu.Lock()
		n.text = string(target.Bundle.Files[0].Data)
		if value, ok := target.Bundle.Secret("key"); ok {
			n.text = value
		}
		n.served = append(n.served, n.text)
		n.mu.Unlock()
	}
	n.service.RecordActivation(&config.SharedConfig{}, target)
	return nil
}

func (n *testNode) RecordEvent(string, Phase, string, bool)       {}
func (n *testNode) SelfID() string                                { return n.name }
func (n *testNode) SelfName() string                              { return n.name }
func (n *testNode) CatchUpForWrite(ctx context.Context) error     { return n.store.Sync(ctx) }
func (n *testNode) WriteError(_ context.Context, err error) error { return err }

func (n *testNode) Members() (list []Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.nodes {
		member := Member{ID: m.name, Name: m.name, Alive: m.stop != nil}
		if member.Alive {
			member.Capabilities = capability.All &^ m.lacks
		}
		list = append(list, member)
	}
	return list
}

func (n *testNode) Call(ctx context.Context, id, method, request string, response any) error {
	n.mu.Lock()
	s := n.nodes[id[0]-'a'].service
	n.mu.Unlock()
	n.nodes[id[0]-'a'].hangIfIsolated(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	handle := s.HandleReportRPC
	if method != ReportRPC {
		handle = s.HandleForwardRPC
	}
	r, err := handle(ctx, request)
	n.nodes[id[0]-'a'].hangIfIsolated(ctx)
	err = errors.Join(err, ctx.Err())
	text, _ := json.Marshal(r)
	return errors.Join(err, json.Unmarshal(text, response))
}

func request(text string, watch time.Duration, more ...bundle.File) *ApplyRequest {
	return &ApplyRequest{
		Bundle:  bundle.Bundle{Dir: "/", Main: "a", Files: append(more, bundle.File{Name: "a", Data: []byte(text)})},
		WatchMS: new(watch.Milliseconds()),
	}
}

func newWrite() admin.WriteOptions {
	return admin.WriteOptions{RequestID: admin.NewRequestID(), Actor: "test"}
}

// service returns the service of node c, which no test kills.
func (c *testCluster) service() *Service { return c.nodes[2].service }

func (c *testCluster) apply(text string, watch time.Duration, more ...bundle.File) Rollout {
	c.t.Helper()
	return c.started(c.service().Apply(c.t.Context(), newWrite(), request(text, watch, more...)))
}

func (c *testCluster) started(result Result, err error) Rollout {
	c.t.Helper()
	if err != nil || result.Rollout == nil {
		c.t.Fatalf("no rollout: %v", err)
	}
	return *result.Rollout
}

// await waits until a rollout reaches a phase or ends.
func (c *testCluster) await(r Rollout, phase Phase) Rollout {
	c.t.Helper()
	for start := time.Now(); r.Phase != phase && !r.Phase.IsFinal(); {
		var err error
		r, err = c.service().AwaitRollout(c.t.Context(), r.ID, r.Phase)
		if err != nil || time.Since(start) > time.Hour {
			c.t.Fatalf("rollout is stuck in %s: %v", r.Phase, err)
		}
	}
	return r
}

func (c *testCluster) mustReach(r Rollout, phase Phase) Rollout {
	c.t.Helper()
	r = c.await(r, phase)
	if r.Phase != phase {
		c.t.Fatalf("rollout ended as %+v, want %s", r, phase)
	}
	synctest.Wait()
	return r
}

// expectServed checks the texts that each node has served, in order.
func (c *testCluster) expectServed(want string) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := fmt.Sprint(c.nodes[0].served, c.nodes[1].served, c.nodes[2].served); got != want {
		c.t.Errorf("served %s, want %s", got, want)
	}
}

func TestRollout(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := c.mustReach(c.apply("invalid on b", DefaultCanaryPeriod), FailedBeforeActivation)
		if fmt.Sprint(r.Errors) != "[{b unknown directive}]" || r.Version != 0 {
			t.Errorf("refused as %+v", r)
		}
		r = c.await(c.apply("broken", DefaultCanaryPeriod), WatchingCanary)
		if _, err := c.service().Apply(t.Context(), newWrite(), request("other", 0)); admin.CodeOf(err) != admin.Conflict {
			t.Errorf("a second rollout: %v", err)
		}
		r = c.mustReach(r, RolledBack)
		if !strings.Contains(r.Failure, "errors rose from 0.0%") {
			t.Errorf("rolled back as %+v", r)
		}
		c.expectServed("[first broken first] [first] [first]")

		w := newWrite()
		r = c.mustReach(c.started(c.service().Apply(t.Context(), w, request("third", DefaultCanaryPeriod))), Done)
		if again := c.started(c.service().Apply(t.Context(), w, request("third", DefaultCanaryPeriod))); r.Version != 3 || again.Version != 3 {
			t.Errorf("versions %d and, for the same request, %d", r.Version, again.Version)
		}
		if same, err := c.service().Apply(t.Context(), newWrite(), request("third", 0)); same.Rollout != nil || err != nil {
			t.Errorf("unchanged files: %+v, %v", same, err)
		}
		c.mustReach(c.started(c.service().Rollback(t.Context(), newWrite(), RollbackRequest{})), Done)
		c.expectServed("[first broken first third first] [first third first] [first third first]")
	})
}

// The retry of an abort whose response was lost must not roll back the current version as well.
func TestRepeatedAbort(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.mustReach(c.apply("second", 0), Done)
		c.await(c.apply("third", MaxCanaryPeriod), WatchingCanary)
		<-time.After(5 * time.Second)
		w := newWrite()
		for range 2 {
			c.mustReach(c.started(c.service().Rollback(t.Context(), w, RollbackRequest{})), RolledBack)
		}
		c.expectServed("[first second third second] [first second] [first second]")
	})
}

// A restore writes the chunks before the catalog. A leader that has not yet looked for unused chunks must keep them.
func TestRestoreUnderNewLeader(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		s := c.nodes[0].store
		archive, err := s.Export(c.log.State())
		if err != nil {
			t.Fatal(err)
		}
		for i := range maxVersions {
			c.mustReach(c.apply(fmt.Sprint("later ", i), 0), Done)
		}
		c.log.Leader.Store(1)
		plan, err := s.PlanImport(archive)
		for _, w := range slices.Concat(plan.Batches()...) { // one at a time, like the batches of a large backup
			_, writeErr := s.Write(t.Context(), w)
			err = errors.Join(err, writeErr)
			synctest.Wait()
		}
		if contents, showErr := c.service().ShowVersion(0); err != nil || showErr != nil || contents.Files[0].Text != "first" {
			t.Errorf("restored %+v: %v, %v", contents, err, showErr)
		}
	})
}

// TestLeaderDiesInEachPhase kills the leader, which is or is not the canary, and checks that all nodes end on one version.
func TestLeaderDiesInEachPhase(t *testing.T) {
	for _, phase := range []Phase{Validating, WatchingCanary, Activating, RollingBack} {
		for leader := range 2 {
			withCluster(t, func(t *testing.T, c *testCluster) {
				c.log.Leader.Store(int32(leader))
				r := c.mustReach(c.apply(map[bool]string{false: "second", true: "broken"}[phase == RollingBack], time.Second), phase)
				c.nodes[leader].kill()
				c.log.Leader.Store(2)
				r = c.await(r, Done)
				c.nodes[leader].start()
				synctest.Wait()
				for _, n := range c.nodes {
					if want := map[Phase]string{Done: "second", RolledBack: "first"}[r.Phase]; n.text != want {
						t.Errorf("leader %d killed in %s: %s, and node %s serves %q", leader, phase, r.Phase, n.name, n.text)
					}
				}
			})
		}
	}
}

func TestAbandonedUpload(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		r := storedRollout{Rollout: Rollout{ID: "abandoned", Phase: StoringFiles}, UploaderID: "b"}
		if _, err := updateCatalog(t.Context(), c.nodes[1].store, func(c *versionCatalog) error { c.beginRollout(r); return nil }); err != nil {
			t.Fatal(err)
		}
		c.mustReach(r.Rollout, FailedBeforeActivation)
	})
}

func TestRetention(t *testing.T) {
	testtier.NoRace(t)
	withCluster(t, func(t *testing.T, c *testCluster) {
		large := bundle.File{Name: "large", Data: append(bytes.Repeat([]byte("x"), 3*chunkSize), 'y')} // two distinct chunks
		c.mustReach(c.apply("second", 0, large), Done)
		for range maxVersions {
			c.mustReach(c.apply("broken", DefaultCanaryPeriod, large), RolledBack)
		}
		status, err := c.service().Status(t.Context())
		if err != nil || len(status.Versions) != maxVersions || status.Versions[maxVersions-1].Number != status.Current {
			t.Fatalf("the current version must outlast the failed ones: %+v, %v", status, err)
		}
		// The current version and the broken ones each have a manifest and a main file, and all share the large file.
		if chunks := c.nodes[0].store.List(chunkPrefix); len(chunks) != 6 {
			t.Errorf("%d chunks are stored, want 6", len(chunks))
		}
		if contents, err := c.service().ShowVersion(0); err != nil || contents.Files[1].Text != string(large.Data) {
			t.Errorf("the large file is damaged: %v", err)
		}
	})
}

func TestNewerCatalogIsLeftAlone(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		s := c.nodes[0].store
		revision, err := s.Write(t.Context(), store.Write{Key: catalogKey, Data: []byte(`{"version":2}`)})
		_, applyErr := c.service().Apply(t.Context(), newWrite(), request("second", 0))
		if err != nil || !strings.Contains(fmt.Sprint(applyErr), "upgrade this node") {
			t.Errorf("apply: %v, %v", err, applyErr)
		}
		<-time.After(5 * time.Second)
		if _, now, _ := s.Get(catalogKey); now != revision || len(s.List(chunkPrefix)) != 2 {
			t.Error("the newer data was changed")
		}
		c.expectServed("[first] [first] [first]")
	})
}
