package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// PoolStatus is a snapshot of a pool.
type PoolStatus struct {
	Key config.UpstreamKey
	// Zombies counts removed peers that still have active requests.
	Zombies   int
	Overflows uint64 // requests rejected because the queue was full
	Sticky    StickyStatus
	Peers     []PeerStatus
}

// PeerStatus is a snapshot of a peer. Times are in nanoseconds on the clock of PickArgs.Now.
type PeerStatus struct {
	Server    string // configured name
	Addr      string // resolved address
	SID       string
	ID        ServerID
	Line      ServerID // ID of its server line
	AdminID   ServerID // see Peer
	Backup    bool
	Weight    int
	MaxConns  int // 0 if unlimited
	State     State
	Active    int            // active requests
	Requests  uint64         // picks
	Responses map[int]uint64 // by status code; 0 counts attempts without a response
	Sent      uint64         // bytes to the peer
	Received  uint64         // bytes from the peer
	Fails     uint64         // failed attempts
	Unavail   uint64         // times the peer was disabled by max_fails
	Selected  int64          // last pick; valid if Requests is not 0
	// DisabledFor is how long the peer has been disabled by max_fails, or 0 if it is not.
	DisabledFor time.Duration
	// Downtime is the total time from being disabled by max_fails until a request succeeded again, including the
	// current period. Downstart is the start of the current period, or 0.
	Downtime     time.Duration
	Downstart    int64
	HeaderTime   time.Duration // moving averages
	ResponseTime time.Duration
	ConnectTime  time.Duration // this and FirstByte are for stream sessions
	FirstByte    time.Duration
	Latencies    Latencies
}

// latencyBounds are the upper bounds of the latency histogram buckets, in milliseconds. A final bucket is unbounded.
var latencyBounds = [...]int64{5, 10, 25, 50, 75, 100, 250, 500, 750, 1000, 2500, 5000, 7500, 10000}

func latencyBucket(d time.Duration) int {
	for i, bound := range latencyBounds {
		if d <= time.Duration(bound)*time.Millisecond {
			return i
		}
	}
	return len(latencyBounds)
}

// Latencies is a histogram of response times.
type Latencies struct {
	Sum    time.Duration
	counts [len(latencyBounds) + 1]uint64
}

// EachBucket calls f with each bucket's upper bound and cumulative count. The last bucket has bound 0 and counts all
// responses.
func (l *Latencies) EachBucket(f func(bound time.Duration, upTo uint64)) {
	n := uint64(0)
	for i, c := range l.counts {
		n += c
		bound := time.Duration(0)
		if i < len(latencyBounds) {
			bound = time.Duration(latencyBounds[i]) * time.Millisecond
		}
		f(bound, n)
	}
}

// Status returns a snapshot of the pool and its peers at time now.
func (p *Pool) Status(now int64) PoolStatus {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	st := PoolStatus{Key: p.name, Zombies: p.shared.zombies, Overflows: p.shared.queue.overflows, Sticky: p.shared.sticky.status()}
	if t := p.sticky.Sessions; t != nil {
		st.Sticky.Sessions = t.Status()
	}
	for _, peer := range p.Peers() {
		st.Peers = append(st.Peers, peer.status(now, p.single))
	}
	return st
}

// ResetStatistics zeroes the counters of all peers. Active requests, weights and failures in the current period are not
// affected.
func (p *Pool) ResetStatistics() {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.overflows = 0
	for _, peer := range p.Peers() {
		c := &peer.record.counters
		*c = counters{Out: c.Out, Downstart: c.Downstart, Selected: c.Selected}
	}
}

// state returns the peer's state at time now. The lock must be held.
func (p *Peer) state(now int64, single bool) State {
	facts := p.inputs
	facts.Unavail = !single && !p.slot.isLive(p.slot.hot, now/int64(time.Second))
	return Combine(facts)
}

func (p *Peer) status(now int64, single bool) PeerStatus {
	h, c := p.slot.hot, &p.record.counters
	st := PeerStatus{
		Server: p.Server, Addr: p.Text, SID: p.SID, ID: p.ID, Line: p.Line, AdminID: p.AdminID, Backup: p.Backup,
		Weight: int(p.weight), Active: int(h.conns),
		Requests: c.Requests, Responses: c.Responses.byStatus(), Sent: c.Sent, Received: c.Received,
		Fails: c.Failures, Unavail: c.Unavail, Latencies: Latencies{c.Latency, c.Latencies}, Selected: c.Selected,
		Downtime:     time.Duration(c.Downtime),
		HeaderTime:   time.Duration(p.record.times[timeIndex(config.TimeHeader)]) * time.Millisecond,
		ResponseTime: time.Duration(p.record.times[timeIndex(config.TimeLastByte)]) * time.Millisecond,
		ConnectTime:  time.Duration(c.Connect) * time.Millisecond,
		FirstByte:    time.Duration(c.FirstByte) * time.Millisecond,
	}
	if p.maxConns != noLimit {
		st.MaxConns = int(p.maxConns)
	}
	if c.Out {
		st.Downstart = c.Downstart
		st.Downtime += time.Duration(now - c.Downstart)
	}
	if st.State = p.state(now, single); st.State == StateUnavail {
		st.DisabledFor = time.Duration(now - c.Downstart)
	}
	return st
}
