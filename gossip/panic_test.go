package gossip

import (
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/task"
)

func TestGossipContinuesAfterCallbacksPanic(t *testing.T) {
	t.Parallel()
	tasks := task.NewSupervisor(func(string) {})
	var admissions atomic.Int32
	a := startNode(t, 0, func(o *Options) {
		o.Tasks = tasks
		o.OnMembersChanged = func([]Member) { panic("bug") }
		o.AdmitMember = func(Member) error { // memberlist calls it on its own goroutines
			if admissions.Add(1) == 1 {
				panic("bug")
			}
			return nil
		}
	})
	b := startNode(t, 1, nil)
	eventually(t, "the nodes join", func() bool {
		_, _ = b.Join(t.Context(), []string{a.Addr()}) // retried
		return len(a.Members()) == 2 && len(b.Members()) == 2
	})
	b.PublishReport(HealthReport{PeerKey: 7, Status: 1})
	eventually(t, "the report arrives", func() bool { return a.hasReport(idOf(1), 7, 1) })
	if failures := tasks.Failures(); len(failures) != 2 {
		t.Errorf("failures %v, want both callbacks", failures)
	}
}
