package wire_test

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/wire"
)

// All nested watches are notified, and canceling an inner one keeps the outer one.
func TestNestedWatches(t *testing.T) {
	t.Parallel()
	w, err := wire.NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	for _, within := range []bool{true, false} {
		s, far := streamPair(t)
		told := make(chan string, 3)
		for _, name := range []string{"outer", "inner"} {
			if err := w.Watch(&s.Socket, func() { told <- name }); err != nil {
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
			case got := <-told:
				if got != name {
					t.Errorf("within %v: %s was told instead of %s", within, got, name)
				}
			case <-time.After(timeout):
				t.Fatalf("within %v: %s was not told", within, name)
			}
		}
		w.Unwatch(&s.Socket)
		w.Unwatch(&s.Socket)
		if len(told) > 0 {
			t.Errorf("within %v: %s was told, too", within, <-told)
		}
	}
}
