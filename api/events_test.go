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
	poll := func(ctx context.Context) {
		<-ctx.Done()
		close(ended)
	}
	slow, quick := e.subscribe(nil, poll), e.subscribe(nil, nil)
	for range maxQueuedEventBatches + 1 {
		e.broadcast([]byte("event"))
		<-quick
	}
	n := 0
	for range slow {
		n++
	}
	if n != maxQueuedEventBatches || len(e.subscribers) != 1 {
		t.Errorf("got %d buffered events and %d subscribers, want %d and 1", n, len(e.subscribers), maxQueuedEventBatches)
	}
	for len(e.subscribers) < maxEventSubscribers {
		e.subscribe(nil, nil)
	}
	if e.subscribe(nil, nil) != nil {
		t.Error("subscribe succeeded beyond maxSubscribers")
	}
	e.unsubscribe(slow) // already disconnected
	e.disconnectAll()
	<-ended
}

// TestEventStreamIgnoresFields checks that the "fields" parameter has no effect on an event stream.
func TestEventStreamIgnoresFields(t *testing.T) {
	t.Parallel()
	if o, err := filterFields(http.HandlerFunc(nil), []string{"node"}); err != nil || o == nil {
		t.Errorf("%v, %v", o, err)
	}
}
