package wire_test

import (
	"testing"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/wire"
)

func TestDisconnectWatcherContinuesAfterCallbackPanics(t *testing.T) {
	t.Parallel()
	tasks := task.NewSupervisor(func(string) {})
	w, err := wire.NewDisconnectWatcher(host.Host{}, tasks)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	for range 2 {
		near, far := streamPair(t)
		called := make(chan struct{})
		for _, onClose := range []func(){func() { panic("bug") }, func() { close(called) }} {
			if err := w.Watch(&near.Socket, onClose); err != nil {
				t.Fatal(err)
			}
		}
		far.Close()
		<-called
	}
	if failures := tasks.Failures(); len(failures) != 1 || failures[0].Panics != 2 {
		t.Errorf("failures %v, want two panics", failures)
	}
}
