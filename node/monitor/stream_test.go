package monitor

import (
	"context"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

// TestSlowSubscriberIsDropped checks that a subscriber that does not read is disconnected without blocking others, and
// that polling stops after the last one leaves.
func TestSlowSubscriberIsDropped(t *testing.T) {
	t.Parallel()
	var e updateHub
	ended := make(chan struct{})
	poll := func(ctx context.Context) {
		<-ctx.Done()
		close(ended)
	}
	slow := e.subscribe(nil, poll)
	quick := e.subscribe(nil, nil)
	for range maxQueuedEventBatches + 1 {
		e.broadcast([]admin.Update{{Name: "event"}})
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
