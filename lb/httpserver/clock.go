package httpserver

import (
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/wire"
)

// coarseClock caches the Date header and the monotonic time (wire.Now) with one-second resolution.
type coarseClock struct {
	headers        atomic.Pointer[cachedHeaders]
	monotonicNanos atomic.Int64
}

// cachedHeaders holds the preformatted Date and Server headers.
type cachedHeaders struct {
	date            []byte // value of Date
	serverDateLines []byte // the Server and Date header lines, with the default Server value
}

// update refreshes the cached values. server is the default Server value.
func (c *coarseClock) update(now time.Time, server []byte) {
	c.monotonicNanos.Store(wire.Now())
	date := http1.AppendDate(nil, now)
	c.headers.Store(&cachedHeaders{date: date, serverDateLines: http1.AppendServerDateLines(nil, server, date)})
}

func (c *coarseClock) date() []byte { return c.headers.Load().date }
