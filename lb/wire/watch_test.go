package wire_test

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb/wire"
)

// All nested watches are notified, and canceling an inner one keeps the outer one.
func TestNestedWatches(t *testing.T) {
	t.Parallel()
	w, err := wire.NewDisconnectWatcher(host.Host{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	for _, within := range []bool{true, false} {
		s, far := streamPair(t)
		notified := make(chan string, 3)
		for _, name := range []string{"outer", "inner"} {
			if err := w.Watch(&s.Socket, func() { notified <- name }); err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"outer", "inner"}
		if !within {
			w.Unwatch(&s.Socket)
			want = want[:1]
		}
		if err := far.Close(); err != nil {
			t.Fatal(err)
		}
		for _, name := range want {
			select {
			case got := <-notified:
				if got != name {
					t.Errorf("within %v: %s was notified instead of %s", within, got, name)
				}
			case <-time.After(timeout):
				t.Fatalf("within %v: %s was not notified", within, name)
			}
		}
		w.Unwatch(&s.Socket)
		w.Unwatch(&s.Socket)
		if len(notified) > 0 {
			t.Errorf("within %v: %s was notified, too", within, <-notified)
		}
	}
}
