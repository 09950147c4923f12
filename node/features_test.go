package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/process/fdpass"
	"github.com/weir-lb/weir/node/process/upgrade"
)

// visitCounter is the example of "Add a feature" in CONTRIBUTING.md. It counts visits in whichever process is the primary.
type visitCounter struct {
	admin.BaseFeature
	env         *admin.Env
	file        *durable.File[savedVisits]
	changed     chan struct{}
	visits      atomic.Uint64
	isLoaded    atomic.Bool // visits includes those of earlier processes
	isCommitted atomic.Bool
}

type savedVisits struct {
	Visits uint64 `json:"visits"`
}

func (c *visitCounter) add(ctx context.Context, visits uint64) (total uint64, err error) {
	if !c.env.Primary.IsReplica() {
		total = c.visits.Add(visits)
		select {
		case c.changed <- struct{}{}:
		default:
		}
		return total, nil
	}
	err = c.env.Primary.CallPrimary(ctx, "/visits", visits, &total)
	return total, err
}

func (c *visitCounter) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "visit counter", Run: c.keepFile, PrimaryOnly: true}}
}

// keepFile loads the file and saves each change. A count from an upgrade is newer than the file.
func (c *visitCounter) keepFile(ctx context.Context) {
	saved, err := c.file.Load()
	if err != nil {
		c.env.Log.Logf(errorlog.Warn, 0, "cannot read the saved visits: %v", err)
	}
	if !c.isLoaded.Swap(true) {
		c.visits.Add(saved.Visits)
	}
	for running := true; running; {
		select {
		case <-c.changed:
		case <-ctx.Done():
			running = false
		}
		c.file.Set(savedVisits{Visits: c.visits.Load()})
	}
}

func (c *visitCounter) ReplicaCalls() []admin.ReplicaCall {
	return []admin.ReplicaCall{admin.NewReplicaCall("/visits", c.add)}
}

func (c *visitCounter) Metrics() []admin.Metric {
	return []admin.Metric{{
		Name:    "weir_visits_total",
		Help:    "Total visits.",
		Type:    admin.Counter,
		Collect: func(out admin.Samples) { out.Add(c.visits.Load()) },
	}}
}

func (c *visitCounter) Handover() admin.Handover {
	return admin.Handover{Kind: 9999, Save: c.save, Load: c.load, Committed: func() { c.isCommitted.Store(true) }}
}

func (c *visitCounter) save(w io.Writer) error {
	_, err := fmt.Fprint(w, c.visits.Load())
	return err
}

func (c *visitCounter) load(state []byte) error {
	visits, err := strconv.ParseUint(string(state), 10, 64)
	if err != nil {
		return fmt.Errorf("failed to read the old process's visits, which are lost: %w", err)
	}
	c.visits.Store(visits)
	c.isLoaded.Store(true)
	return nil
}

// addToNode takes the place of a line in newFeatures. If c is nil, the node lacks the feature.
func (c *visitCounter) addToNode(o *Options) {
	if c == nil {
		return
	}
	o.newTestFeature = func(env *admin.Env) admin.Feature {
		c.env = env
		c.file = durable.NewFile[savedVisits](env.Files, "visits.json", 1)
		c.changed = make(chan struct{}, 1)
		return c
	}
}

// metricsConf returns the configuration of a standalone node that serves its metrics.
func (m *realMachine) metricsConf() string {
	return fmt.Sprintf(`data %[1]s/data1; pid %[1]s/pid; error_log stderr notice; events {}
		http { access_log off; server { listen %[2]s1:8080; location / { metrics; } } }`, m.dir, m.net)
}

// upgradeInProcess upgrades a node with the feature before to one with the feature after, and returns the latter. The upgrade is not
// committed: it ends in the watch period.
func upgradeInProcess(t *testing.T, before, after *visitCounter) (next *testNode, commit func()) {
	m := newRealMachine(t)
	conf := m.metricsConf()
	old := m.startNode(t, 1, conf, before.addToNode)
	ours, theirs, err := fdpass.SocketPair(syscall.SOCK_STREAM)
	if err != nil {
		t.Fatal(err)
	}
	loop := &mainLoop{Node: old.Node, drainDone: make(chan error)} // the channel keeps the commit from starting a shutdown
	newProc, err := upgrade.BeginHandover(ours, func() {}, loop.upgradeOptions(testTimeout, time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	next = m.startNodeAsync(t, 1, conf, after.addToNode, func(o *Options) { o.OldProcessConn = theirs })
	t.Cleanup(func() {
		newProc.Stop()
		old.stop(t)
	})
	for newProc.HealthCheckResult() == nil {
		select {
		case m, open := <-newProc.Messages():
			if !open {
				t.Fatal("the new node has stopped")
			}
			newProc.HandleMessage(m, open)
		case <-newProc.Timeout():
			t.Fatal("the new node does not take over")
		}
	}
	<-next.ready
	eventually(t, "the old node reaches the new one", func() bool {
		return old.admin.Env.Primary.CallPrimary(t.Context(), "/sessions/put", struct{}{}, &struct{}{}) == nil
	})
	return next, newProc.SkipRollbackWindow
}

func (l *testNode) expectMetrics(t *testing.T, want string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testTimeout}
	response, err := client.Get(l.url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, err := io.ReadAll(response.Body); !strings.Contains(string(text), want) {
		t.Errorf("the metrics lack %q: %v\n%s", want, err, text)
	}
}

func TestNewFeatureNeedsOnlyToBeListed(t *testing.T) {
	t.Parallel()
	var before, after visitCounter
	before.visits.Store(40)
	next, commit := upgradeInProcess(t, &before, &after)
	if total, err := before.add(t.Context(), 2); total != 42 || err != nil {
		t.Errorf("the old process has counted %d visits, want 42: %v", total, err)
	}
	next.expectMetrics(t, "# HELP weir_visits_total Total visits.\n# TYPE weir_visits_total counter\nweir_visits_total 42\n")
	if dir := after.env.DataDir(); filepath.Base(dir) != "data1" {
		t.Errorf("the data directory is %q", dir)
	}
	eventually(t, "the new process saves the visits", func() bool {
		return strings.Contains(readTestFile(t, after.file.Path()), `"visits":42`)
	})
	if after.isCommitted.Load() {
		t.Error("the state is committed while a rollback is possible")
	}
	commit()
	eventually(t, "the feature learns of the commit", after.isCommitted.Load)
}

func TestFeatureFileSurvivesRestart(t *testing.T) {
	t.Parallel()
	m := newRealMachine(t)
	var before, after visitCounter
	n := m.startNode(t, 1, m.metricsConf(), before.addToNode)
	if _, err := before.add(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	n.stop(t)
	const want = `{"version":1,"visits":7}`
	if got := readTestFile(t, filepath.Join(m.dir, "data1", "visits.json")); strings.TrimSpace(got) != want {
		t.Fatalf("the file has %s, want %s", got, want)
	}
	m.startNode(t, 1, m.metricsConf(), after.addToNode)
	eventually(t, "the visits are loaded", func() bool { return after.visits.Load() == 7 })
}

func TestUpgradeFromVersionWithoutFeature(t *testing.T) {
	t.Parallel()
	next, _ := upgradeInProcess(t, nil, &visitCounter{})
	next.expectMetrics(t, "weir_visits_total 0\n")
	if strings.Contains(next.stderr.String(), "visits, which are lost") {
		t.Error("a state was loaded that was never sent")
	}
}

func TestUpgradeToVersionWithoutFeature(t *testing.T) {
	t.Parallel()
	var before visitCounter
	next, _ := upgradeInProcess(t, &before, nil)
	next.expectMetrics(t, "weir_cluster_applied_index ")
	if _, err := before.add(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "404") {
		t.Errorf("got %v, want the call to be rejected", err)
	}
}
