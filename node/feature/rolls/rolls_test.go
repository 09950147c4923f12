package rolls

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/store/storetest"
)

// fakeNode has no upstreams, and records when streams are closed.
type fakeNode struct {
	balancerAPI
	clusterAPI

	mu     sync.Mutex
	closes []string
}

func (*fakeNode) Upstream(config.UpstreamKey) *upstream.Upstream { return nil }
func (*fakeNode) RunsCommittedConfig() bool                      { return false }

func (n *fakeNode) CloseServerStreams(ctx context.Context, upstreams, addrs []string, period time.Duration) {
	n.mu.Lock()
	n.closes = append(n.closes, fmt.Sprint(upstreams, addrs, " ", period))
	n.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-time.After(period):
	}
}

func (n *fakeNode) takeCloses() string {
	synctest.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	defer func() { n.closes = nil }()
	return strings.Join(n.closes, ", ")
}

func newTestService(t *testing.T) (*Service, *fakeNode) {
	n := &fakeNode{}
	return &Service{env: &admin.Env{}, cluster: n, balancer: n, store: storetest.New(t), changed: make(chan struct{}, 1)}, n
}

func runningReport(phases ...rollreport.Phase) rollreport.Report {
	r := rollreport.Report{ID: "a", State: rollreport.Running, Upstreams: []string{"api"}, CloseOverMS: 10000}
	for i, phase := range phases {
		r.Servers = append(r.Servers, rollreport.Server{Addresses: []string{fmt.Sprintf("10.0.%d.%d:80", i/256, i%256)}, Phase: phase})
	}
	return r
}

func mustFollow(t *testing.T, d *document, report rollreport.Report) *document {
	t.Helper()
	next, err := d.after("app", report, "alice", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return &next
}

func mustStore(t *testing.T, svc *Service, report rollreport.Report) (size int) {
	t.Helper()
	packed, err := mustFollow(t, &document{}, report).packed()
	if err != nil {
		t.Fatal(err)
	}
	write := storedRoll("app").Put(packed)
	if _, err := svc.store.Write(t.Context(), write); err != nil {
		t.Fatal(err)
	}
	return len(write.Data)
}

func TestStreamsAreClosedDuringPhaseClosing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		svc, n := newTestService(t)
		go svc.steerTraffic(t.Context())
		for _, step := range []struct {
			first, second rollreport.Phase
			wait          time.Duration
			want          string
		}{
			{rollreport.Draining, rollreport.Pending, time.Minute, ""},
			{rollreport.Closing, rollreport.Pending, 5 * time.Second, "[app api] [10.0.0.0:80] 10s"},
			{rollreport.Closing, rollreport.Draining, 5 * time.Second, ""},
			{rollreport.Closing, rollreport.Draining, sweepInterval, "[app api] [10.0.0.0:80] 0s"},
			{rollreport.Restarting, rollreport.Closing, time.Second, "[app api] [10.0.0.1:80] 10s"},
			{rollreport.Restarting, rollreport.Stopping, time.Minute, ""},
			{rollreport.Closing, rollreport.Stopping, time.Second, "[app api] [10.0.0.0:80] 10s"},
		} {
			mustStore(t, svc, runningReport(step.first, step.second))
			time.Sleep(step.wait)
			if got := n.takeCloses(); got != step.want {
				t.Errorf("%v: closed %q", step, got)
			}
		}
		if err := svc.loadAbandoned([]byte(`{"a":"2000-01-01T00:00:00Z"}`)); err != nil {
			t.Fatal(err)
		}
		svc.wake()
		time.Sleep(time.Minute)
		if got := n.takeCloses(); got != "" {
			t.Errorf("an abandoned roll has closed %q", got)
		}
	})
}

func TestRollIsDeletedAfterRetention(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		svc, _ := newTestService(t)
		report := runningReport(rollreport.Restarted)
		for _, c := range []struct {
			state rollreport.State
			wait  time.Duration
			want  int
		}{{rollreport.Running, 2 * retention, 1}, {rollreport.Failed, retention, 1}, {rollreport.Failed, retention + time.Second, 0}} {
			report.State = c.state
			mustStore(t, svc, report)
			time.Sleep(c.wait)
			svc.deleteUnused(t.Context(), svc.documents())
			if got := len(svc.documents()); got != c.want || len(svc.decoded) != c.want {
				t.Errorf("%v: %d documents", c, got)
			}
		}
	})
}

func TestLargeRollHasSmallDocumentAndFewEvents(t *testing.T) {
	t.Parallel()
	svc, _ := newTestService(t)
	report := runningReport(slices.Repeat([]rollreport.Phase{rollreport.Pending}, 1000)...)
	if size := mustStore(t, svc, report); size > 5000 {
		t.Errorf("1000 servers take %d bytes", size)
	}
	report.Servers = report.Servers[:100]
	d := mustFollow(t, &document{}, report)
	events := 0
	for i := range report.Servers {
		report.Servers[i].Phase = rollreport.Restarted
		next := mustFollow(t, d, report)
		events += len(next.eventsSince(d))
		d = next
	}
	if events != maxProgressEvents {
		t.Errorf("got %d events", events)
	}
}

func TestAbandonedRollCanGoOnOrBeReplaced(t *testing.T) {
	t.Parallel()
	report := runningReport(rollreport.Draining, rollreport.Draining)
	d := mustFollow(t, &document{}, report)
	d.State = rollreport.Abandoned
	report.Servers[0].Phase = rollreport.Restarted
	if next := mustFollow(t, d, report); next.State != rollreport.Running || next.Parallel != 2 || len(next.eventsSince(d)) != 1 {
		t.Errorf("got %+v", next)
	}
	mustFollow(t, d, rollreport.Report{ID: "b", State: rollreport.Succeeded})
}

func TestClientsMoveToOldVersionDuringRevert(t *testing.T) {
	t.Parallel()
	d := &document{}
	for _, step := range []struct {
		report rollreport.Report
		want   string
	}{
		{runningReport(rollreport.Restarted, rollreport.Skipped, rollreport.Closing, rollreport.Pending), "dip"},
		{runningReport(rollreport.Restarted, rollreport.Skipped, rollreport.Reverting, rollreport.Pending), "pid"},
		{runningReport(rollreport.Restarted, rollreport.Skipped, rollreport.Closing, rollreport.Pending), "pid"},
		{runningReport(rollreport.Reverting, rollreport.Skipped, rollreport.Reverted, rollreport.Pending), "idd"},
	} {
		d = mustFollow(t, d, step.report)
		got := ""
		for _, s := range d.stages().Servers {
			got += map[upstream.RollStage]string{upstream.RollPending: "p", upstream.RollInProgress: "i", upstream.RollDone: "d"}[s.Stage]
		}
		if got != step.want {
			t.Errorf("got stages %s, want %s", got, step.want)
		}
	}
}

func FuzzDocument(f *testing.F) {
	d := document{Roll: rollreport.Roll{Report: runningReport(rollreport.Closing)}}
	packed, _ := d.packed()
	data, _ := storedRoll("app").Encode(packed)
	f.Add(data)
	f.Fuzz(func(_ *testing.T, data []byte) {
		if d, err := storedRoll("app").Decode(data); err == nil {
			d.stages()
			noticeOf(new(d.Progress()))
		}
	})
}
