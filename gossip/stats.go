package gossip

import "sync/atomic"

// Stats holds counters since Open.
type Stats struct {
	Unauthenticated uint64 // packets and streams with a wrong key or from another cluster
	// Packets and streams with an unknown encryption key, during the sender's grace period; if it keeps using the key,
	// they count as Unauthenticated.
	UnknownKeyInGrace uint64
	DisallowedAddr    uint64 // packets and streams from addresses that AllowAddr rejects
	MalformedMessages uint64 // messages that could not be decoded
	OversizedStreams  uint64 // streams that exceeded the size limit
	ReplayedRecords   uint64 // records received again long after delivery, or published before their node's last restart
	UnknownSender     uint64 // messages from or about non-members, or nodes that AdmitMember rejected
	DroppedPackets    uint64 // received packets dropped because the receive queue was full
	DroppedRecords    uint64 // records dropped because the publishing node already has the maximum number stored
	SessionsDropped   uint64 // sticky sessions dropped because a member's queue was full or the member died
	SessionsSent      uint64 // sticky sessions that other members have acknowledged, counted once per receiving member
	SessionsQueued    int    // sticky sessions currently queued, counted once per member
	TCPOnlyPings      uint64 // pings that succeeded only over TCP
}

// counters holds the live values of Stats.
type counters struct {
	unauthenticated   atomic.Uint64
	unknownKeyInGrace atomic.Uint64
	disallowedAddr    atomic.Uint64
	malformedMessages atomic.Uint64
	oversizedStreams  atomic.Uint64
	replayedRecords   atomic.Uint64
	unknownSender     atomic.Uint64
	droppedPackets    atomic.Uint64
	droppedRecords    atomic.Uint64
	sessionsDropped   atomic.Uint64
	sessionsSent      atomic.Uint64
	tcpOnlyPings      atomic.Uint64
}

func (c *counters) stats() Stats {
	return Stats{
		Unauthenticated:   c.unauthenticated.Load(),
		UnknownKeyInGrace: c.unknownKeyInGrace.Load(),
		DisallowedAddr:    c.disallowedAddr.Load(),
		MalformedMessages: c.malformedMessages.Load(),
		OversizedStreams:  c.oversizedStreams.Load(),
		ReplayedRecords:   c.replayedRecords.Load(),
		UnknownSender:     c.unknownSender.Load(),
		DroppedPackets:    c.droppedPackets.Load(),
		DroppedRecords:    c.droppedRecords.Load(),
		SessionsDropped:   c.sessionsDropped.Load(),
		SessionsSent:      c.sessionsSent.Load(),
		TCPOnlyPings:      c.tcpOnlyPings.Load(),
	}
}
