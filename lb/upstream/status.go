package upstream

import (
	"time"

	"github.com/weir-lb/weir/config"
)

// PoolStatus is a pool at one moment.
type PoolStatus struct {
	Key config.UpstreamKey
	// Zombies counts peers that are no longer in the pool but still have
	// requests in work.
	Zombies   int
	Overflows uint64 // requests for which the queue had no room
	Sticky    StickyStatus
	Peers     []PeerStatus
}

// PeerStatus is one peer at one moment. Times are nanoseconds of the clock of
// PickArgs.Now.
type PeerStatus struct {
	Server    string // as written
	Addr      string // as connected
	SID       string
	ID        ServerID
	Line      ServerID // id of the line it belongs to
	AdminID   ServerID // see Peer
	Backup    bool
	Weight    int
	MaxConns  int // 0: no limit
	State     State
	Active    int            // requests in work
	Requests  uint64         // picks
	Responses map[int]uint64 // by status; 0: attempts without one
	Sent      uint64         // bytes to the peer
	Received  uint64         // bytes from the peer
	Fails     uint64         // failed attempts
	Unavail   uint64         // how often failures have shut the peer out
	Selected  int64          // last pick; valid if Requests is not 0
	// OutFor is for how long failures have shut the peer out; 0: they do not.
	OutFor time.Duration
	// Downtime is how long no request has succeeded in all after failures had
	// shut the peer out, the present period included; Downstart is the begin of
	// that, else 0.
	Downtime     time.Duration
	Downstart    int64
	HeaderTime   time.Duration // moving averages
	ResponseTime time.Duration
	ConnectTime  time.Duration // of sessions, as is the next
	FirstByte    time.Duration
	Latencies    Latencies
}

// latencyBounds are the upper bounds, in milliseconds, of the classes of response times that are counted; the last class has
// none.
var latencyBounds = [...]int64{5, 10, 25, 50, 75, 100, 250, 500, 750, 1000, 2500, 5000, 7500, 10000}

func latencyClass(d time.Duration) int {
	for i, bound := range latencyBounds {
		if d <= time.Duration(bound)*time.Millisecond {
			return i
		}
	}
	return len(latencyBounds)
}

// Latencies counts replies by how long they took.
type Latencies struct {
	Sum    time.Duration
	counts [len(latencyBounds) + 1]uint64
}

// Classes are the counts of all replies up to a bound; the last one, whose bound is 0, has all.
func (l *Latencies) Classes(f func(bound time.Duration, upTo uint64)) {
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

// Status returns what the pool and its peers look like at time now.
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

// ResetStatistics sets the counters of all peers back to zero. Requests in
// work, weights and failures in the current period are no statistics and stay.
func (p *Pool) ResetStatistics() {
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	p.shared.queue.overflows = 0
	for _, peer := range p.Peers() {
		c := &peer.record.counters
		*c = counters{Out: c.Out, Downstart: c.Downstart, Selected: c.Selected}
	}
}

// state is how the peer is at time now. The lock is held.
func (p *Peer) state(now int64, single bool) State {
	facts := p.facts
	facts.Unavail = !single && !p.slot.live(p.slot.hot, now/int64(time.Second))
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
		HeaderTime:   time.Duration(p.record.times[measured(config.TimeHeader)]) * time.Millisecond,
		ResponseTime: time.Duration(p.record.times[measured(config.TimeLastByte)]) * time.Millisecond,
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
		st.OutFor = time.Duration(now - c.Downstart)
	}
	return st
}
