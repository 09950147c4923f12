package http2

import "time"

// floodKind is a kind of client behavior that costs the server more than the client. Each kind has a limit above which
// the client is treated as abusive.
type floodKind uint8

const (
	clientResets   floodKind = iota // streams reset right after opening, or opened above the limit (CVE-2023-44487)
	serverResets                    // streams that the client made the server reset (CVE-2025-8671)
	settingsFrames                  // each needs an ACK and may change every window
	pingFrames                      // each needs an ACK
	priorityFrames
	windowFrames
	smallWindows  // DATA frames kept tiny by small windows
	emptyFrames   // empty DATA frames and header block fragments
	uselessFrames // frames that are ignored
	numFloodKinds
)

// floodPeriod is the interval at which the flood counters are reset.
const floodPeriod = 10 * time.Second

// rapidResetThreshold is the stream age below which a client's reset counts as a rapid reset. Resets after a timeout or
// user cancellation come later, and the stream limit bounds the work done for them.
const rapidResetThreshold = 10 * time.Millisecond

// floodGuard counts wasteful client frames. Only the reader uses it.
type floodGuard struct {
	now         time.Time // arrival time of the data being processed
	periodStart time.Time
	counts      [numFloodKinds]int
	requests    int // requests started in this period
	dataFrames  int // DATA frames sent, which justify WINDOW_UPDATE and PING frames
}

// tick updates the time and resets the counters once floodPeriod has passed.
func (c *floodGuard) tick(now time.Time) {
	if now.Sub(c.periodStart) >= floodPeriod {
		*c = floodGuard{periodStart: now}
	}
	c.now = now
}

// limit returns the per-period limit for kind. Limits grow with legitimate traffic: a browser that leaves a page resets
// all its pending requests.
func (c *floodGuard) limit(kind floodKind) (limit int, reason string) {
	switch kind {
	case clientResets:
		return 300 + c.requests/2, "client opened and reset too many streams"
	case serverResets:
		return 100 + c.requests/4, "client had too many streams reset"
	case settingsFrames:
		return 100 + c.requests, "client sent too many SETTINGS frames"
	case pingFrames:
		return 500 + 2*c.requests + 2*c.dataFrames, "client sent too many PING frames"
	case priorityFrames:
		return 1000 + 20*c.requests, "client sent too many PRIORITY frames"
	case windowFrames:
		return 2000 + 20*c.requests + 4*c.dataFrames, "client sent too many WINDOW_UPDATE frames"
	case smallWindows:
		return 500 + c.dataFrames/2, "client opens windows by a few bytes at a time"
	case emptyFrames:
		return 200 + 20*c.requests, "client sent too many empty frames"
	}
	return 1000 + 2*c.requests, "client sent too many useless frames"
}

// count adds n to the counter for kind. It returns a connection error if the limit is exceeded.
func (c *floodGuard) count(kind floodKind, n int) error {
	c.counts[kind] += n
	if limit, reason := c.limit(kind); c.counts[kind] > limit {
		return connError(EnhanceYourCalm, reason)
	}
	return nil
}
