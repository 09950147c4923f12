package http3

import (
	"sync"
	"sync/atomic"
	"time"
)

// floodKind is a kind of client behavior that costs the server more than the client.
type floodKind uint8

const (
	floodClientResets  floodKind = iota // streams reset before their request could be served (CVE-2023-44487)
	floodBadRequests                    // malformed or refused requests
	floodIgnoredFrames                  // frames, instructions and streams that have no effect
	numFloodKinds
)

// floodPeriod is the interval at which the flood counters are reset.
const floodPeriod = 10 * time.Second

// floodGuard counts the wasteful behavior of one connection. It is safe for concurrent use.
type floodGuard struct {
	requests atomic.Int64 // well-formed requests in this period

	mu          sync.Mutex
	periodStart time.Time
	counts      [numFloodKinds]int64
}

// record counts one event and returns a *ConnError if there have been too many. Limits grow with legitimate traffic.
func (g *floodGuard) record(kind floodKind) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := time.Now(); now.Sub(g.periodStart) >= floodPeriod {
		g.periodStart = now
		g.counts = [numFloodKinds]int64{}
		g.requests.Store(0)
	}
	g.counts[kind]++
	switch n, requests := g.counts[kind], g.requests.Load(); {
	case kind == floodClientResets && n > 300+requests/2:
		return &ConnError{ExcessiveLoad, "client opened and reset too many streams"}
	case kind == floodBadRequests && n > 300+requests/4:
		return &ConnError{ExcessiveLoad, "client caused too many stream errors"}
	case kind == floodIgnoredFrames && n > 1000+20*requests:
		return &ConnError{ExcessiveLoad, "client sent too many useless frames"}
	}
	return nil
}
