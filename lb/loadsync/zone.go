package loadsync

import "time"

// Zone is a member's state of one upstream or limit zone. Its methods are not called concurrently.
type Zone interface {
	// Attach begins the exchange with a new coordinator, so the next report must be complete. It calls
	// notify to have Report called, at the latest pause after the previous report of any zone. notify does not block.
	Attach(notify func(pause time.Duration))
	// Report fills in r, and reports whether to send it.
	Report(r *ZoneReport, s Status) bool
	// Apply receives an update, which is empty if only s.Silence has changed.
	Apply(u *ZoneUpdate, s Status)
}

// Status describes the connection to the coordinator.
type Status struct {
	Interval  time.Duration // the lowest average time between two messages
	RoundTrip time.Duration // how long a report takes to reach another member, without pauses
	Silence   time.Duration // for how long the coordinator has been overdue

	seq uint64 // the number of the report that is being built, or of the last one that an update accounts for
}

// The pauses between two reports. MinPause limits a process to 1,000 messages per second, at any request rate.
const (
	// Urgent is for a change for which a request waits.
	Urgent   time.Duration = 0
	MinPause               = time.Millisecond
	MaxPause               = 25 * time.Millisecond
	// KeepAlive is how often a zone must send a report while requests wait, so that a failed process is noticed.
	KeepAlive = 250 * time.Millisecond
)
