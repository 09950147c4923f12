package loadsync

import "time"

// The messages are encoded by gob, so their field names are part of the format (docs/internals/formats.md).

// Key identifies a server or the key of a limit within its zone.
type Key = [16]byte

// Count is the current value of a key. Zero removes it.
type Count struct {
	Key Key
	N   int64
}

// report is a message from a member to the coordinator.
type report struct {
	Hello   *hello // only in the first report
	Zones   []ZoneReport
	Goodbye bool // the process has no more requests
}

type hello struct {
	Process process
	IsOld   bool      // an upgrade has replaced the process
	Zones   []string  // later messages refer to them by index
	Roster  []process // the members of the previous coordinator
}

// process identifies a member.
type process struct {
	Node string
	ID   uint64
}

// ZoneReport holds a member's changes in one zone.
type ZoneReport struct {
	Zone   int
	Counts []Count
	Slots  []SlotReport
	// Demand is the length of the queue plus the number of slots received on this connection, or 0 if the queue is empty. Slots that are
	// in transit thus count toward it.
	Demand int64
	// Check, if not 0, is returned in ZoneUpdate.Checked once all other members have reported their current state.
	Check uint64
	// Pause is how long the coordinator may collect changes for which no request waits.
	Pause time.Duration
}

// SlotReport is a member's use of one server.
type SlotReport struct {
	Key       Key
	Use       Use
	HeldDelta int32         // negative for returned slots, and positive for those that this coordinator has not lent
	Waiting   time.Duration // for how long the oldest request has waited for this server; 0 if none does
}

// Use describes a member's requests to one server.
type Use struct {
	Limit  int32 // max_conns; 0 if the member has none for this server, or no longer has the server
	Active int32
	Claims int32 // requests that wait for this server only
	Queued bool  // a queued request could use the server
}

// update is a message from the coordinator to a member.
type update struct {
	Zones     []ZoneUpdate
	Roster    []process     // empty if it is unchanged
	Interval  time.Duration // the lowest average time between two reports
	RoundTrip time.Duration // the members' average
}

// ZoneUpdate holds the changes in one zone for a member.
type ZoneUpdate struct {
	Zone    int
	Counts  []Count // the sums of the other members
	Slots   []SlotUpdate
	Checked uint64 // see ZoneReport.Check
	// AllCounts makes Counts replace those of the previous coordinator. No counts are sent before it.
	AllCounts bool
}

// SlotUpdate is the other members' use of one server.
type SlotUpdate struct {
	Key      Key
	Lent     int32         // further slots for the member
	Capacity int32         // the limit, less the active requests of the other members
	Waiting  time.Duration // for how long their oldest request has waited; 0 if none does
}
