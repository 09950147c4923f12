package websocket

import (
	"context"
	"time"
)

// CloseOver divides period into one interval for each of conns, and begins to close each at the start of its interval. It returns
// after the last one, or when ctx is done.
func CloseOver(ctx context.Context, conns []Conn, period time.Duration) {
	start := time.Now()
	for i, c := range conns {
		due := start.Add(period / time.Duration(len(conns)) * time.Duration(i))
		if wait := time.Until(due); wait > 0 {
			select {
			case <-time.After(wait):
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
		c.CloseWebSocket()
	}
}
