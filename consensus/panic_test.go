package consensus

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

func TestPanicInStateMachineStopsRaftAndSkipsNoEntry(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.o.Tasks = task.NewSupervisor(func(string) {})
		n.fillLog()
		n.restart(func() { n.o.decodeCommand = func([]byte) (state.Command, error) { panic("bug") } })
		<-time.After(time.Minute) // simulated
		if reason := n.Status().StopReason; !strings.Contains(reason, fsmTaskName) || !hasServer(n.State(), 2) {
			t.Errorf("stop reason %q; log: %q", reason, n.log.lines())
		}
		if failures := n.o.Tasks.Failures(); len(failures) != 1 || failures[0].Panics != 1 {
			t.Errorf("failures %v, want one panic", failures)
		}
		n.restart(func() {
			n.o.decodeCommand = nil
			n.removeLastGood()
		})
		n.checkServers(1, 2)
	})
}

func TestStateIsPassedAgainAfterObserverPanics(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.o.Tasks = task.NewSupervisor(func(string) {})
		var calls atomic.Int32
		n.o.OnStateChange = func(s *state.State) {
			if hasServer(s, 1) && calls.Add(1) < 3 {
				panic("bug")
			}
		}
		n.start()
		n.add(1)
		if calls.Load() < 3 {
			t.Errorf("the write completed after %d calls", calls.Load())
		}
	})
}

func TestMaintenanceRestartsAfterPanic(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := newStandaloneNode(t)
		n.o.Tasks = task.NewSupervisor(func(string) {})
		var panicOnce atomic.Bool
		n.o.freeSpace = func(string) (uint64, error) {
			if panicOnce.Swap(false) {
				panic("bug")
			}
			return n.free.Load(), nil
		}
		n.start()
		n.add(1)
		panicOnce.Store(true)
		n.free.Store(minFreeDiskToLead - 1)
		<-time.After(time.Minute) // simulated
		if len(n.o.Tasks.Failures()) != 1 || n.DiskSpaceWarning() == "" {
			t.Errorf("failures %v, warning %q", n.o.Tasks.Failures(), n.DiskSpaceWarning())
		}
	})
}
