package gossip

import "sync/atomic"

// Stats holds counters since Open.
type Stats struct {
	Unauthenticated uint64 // packets and streams with a wrong key or from another cluster
	KeyPending      uint64 // packets and streams with an unknown key; moved to Unauthenticated if that persists
	Disallowed      uint64 // packets and streams from addresses that Allow rejects
	Malformed       uint64 // messages that could not be decoded
	Oversized       uint64 // streams that exceeded the size limit
	Replayed        uint64 // records received again long after delivery, or from an earlier run of their node
	Unknown         uint64 // messages from or about non-members, or nodes that Admit rejected
	Dropped         uint64 // packets dropped because the queue was full
	Full            uint64 // records dropped because the writer's state was full
	SessionDrop     uint64 // sessions dropped because a member's queue was full or the member died
	SessionSent     uint64 // sessions acknowledged, counted once per member
	SessionWait     int    // sessions currently queued, counted once per member
	LostPackets     uint64 // pings that succeeded only over TCP
}

// counters holds the live values of Stats.
type counters struct {
	unauthenticated, keyPending, disallowed, malformed, oversized, replayed, unknown, dropped, full, sessionDrop, sessionSent, lostPackets atomic.Uint64
}

func (c *counters) stats() Stats {
	return Stats{
		Unauthenticated: c.unauthenticated.Load(), KeyPending: c.keyPending.Load(), Disallowed: c.disallowed.Load(), Malformed: c.malformed.Load(), Oversized: c.oversized.Load(), Replayed: c.replayed.Load(),
		Unknown: c.unknown.Load(), Dropped: c.dropped.Load(), Full: c.full.Load(), SessionDrop: c.sessionDrop.Load(), SessionSent: c.sessionSent.Load(),
		LostPackets: c.lostPackets.Load(),
	}
}
