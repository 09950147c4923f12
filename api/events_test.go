package api

import (
	"context"
	"net/http"
	"testing"
)

// TestSlowSubscriberIsDropped checks that a subscriber that does not read is disconnected without blocking others, and
// that polling stops after the last one leaves.
func TestSlowSubscriberIsDropped(t *testing.T) {
	t.Parallel()
	var e eventHub
	ended := make(chan struct{})
	look := func(ctx context.Context) {
		<-ctx.Done()
		close(ended)
	}
	slow, quick := e.subscribe(look), e.subscribe(nil)
	for range eventBacklog + 1 {
		e.broadcast([]byte("news"))
		<-quick
	}
	n := 0
	for range slow {
		n++
	}
	if n != eventBacklog || len(e.subscribers) != 1 {
		t.Errorf("%d events were kept for who reads none, %d readers are left", n, len(e.subscribers))
	}
	for len(e.subscribers) < maxSubscribers {
		e.subscribe(nil)
	}
	if e.subscribe(nil) != nil {
		t.Error("there is no end of readers")
	}
	e.unsubscribe(slow) // already disconnected
	e.close()
	<-ended
}

// TestEventStreamIgnoresFields checks that the "fields" parameter has no effect on an event stream.
func TestEventStreamIgnoresFields(t *testing.T) {
	t.Parallel()
	if o, err := filterFields(http.HandlerFunc(nil), []string{"node"}); err != nil || o == nil {
		t.Errorf("%v, %v", o, err)
	}
}
