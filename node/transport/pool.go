package transport

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	idleTimeout         = time.Minute // how long an idle RPC connection stays open
	maxIdleConnsPerAddr = 64          // concurrent RPCs beyond this number each need a TLS handshake
	// maxDialsPerAddr keeps a burst of RPCs below the remote node's maxConcurrentHandshakes.
	maxDialsPerAddr = 16
)

// connPool holds idle RPC connections. On two busy CPUs an RPC takes 0.2 ms on an idle connection and 7 ms on a new
// one, which matters when a client request waits for another node to look up a session or key.
type connPool struct {
	mu          sync.Mutex
	idle        map[string][]*Conn             // by address, most recently used last
	unclaimed   map[string][]*pendingHandshake // by address, handshakes whose callers have given up
	dials       map[string]chan struct{}       // by address, one element per dial in progress
	respondedAt map[string]time.Time           // by address, the time of the latest response
	lastSweep   time.Time
}

func newConnPool() *connPool {
	return &connPool{
		idle:        map[string][]*Conn{},
		unclaimed:   map[string][]*pendingHandshake{},
		dials:       map[string]chan struct{}{},
		respondedAt: map[string]time.Time{},
	}
}

// pendingHandshake is the TLS handshake of a new RPC connection. It outlives a caller that gives up, and the next caller continues
// it. Otherwise a node that is too busy for one handshake would be sent ever more of them, and finish none.
type pendingHandshake struct {
	addr string
	done chan struct{} // closed once conn or err is set
	conn *Conn
	err  error
}

// claimHandshake returns a handshake with addr that no caller waits for, or nil.
func (p *connPool) claimHandshake(addr string) *pendingHandshake {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.unclaimed[addr]
	if len(list) == 0 {
		return nil
	}
	p.unclaimed[addr] = list[1:]
	return list[0]
}

// abandonHandshake leaves a handshake to later callers. It reports false if the handshake has ended, so that the caller has the result.
func (p *connPool) abandonHandshake(h *pendingHandshake) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-h.done:
		return false
	default:
		p.unclaimed[h.addr] = append(p.unclaimed[h.addr], h)
		return true
	}
}

// finishHandshake passes the result to the waiting caller or, if there is none, keeps the connection.
func (p *connPool) finishHandshake(h *pendingHandshake, c *Conn, err error) {
	p.mu.Lock()
	h.conn = c
	h.err = err
	close(h.done)
	at := slices.Index(p.unclaimed[h.addr], h)
	if at >= 0 {
		p.unclaimed[h.addr] = slices.Delete(p.unclaimed[h.addr], at, at+1)
	}
	p.mu.Unlock()
	if at >= 0 && err == nil {
		p.put(h.addr, c)
	}
}

// respondedSince reports whether a response has arrived from addr after t.
func (p *connPool) respondedSince(addr string, t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.respondedAt[addr].After(t)
}

// dialSlots returns the semaphore that limits concurrent dials to addr.
func (p *connPool) dialSlots(addr string) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweepIfDue()
	if p.dials[addr] == nil {
		p.dials[addr] = make(chan struct{}, maxDialsPerAddr)
	}
	return p.dials[addr]
}

// sweepIfDue forgets the addresses that are no longer called, such as those of removed nodes. p.mu must be held.
func (p *connPool) sweepIfDue() {
	if time.Since(p.lastSweep) < idleTimeout {
		return
	}
	p.lastSweep = time.Now()
	maps.DeleteFunc(p.respondedAt, func(_ string, at time.Time) bool { return time.Since(at) > idleTimeout })
	maps.DeleteFunc(p.unclaimed, func(_ string, list []*pendingHandshake) bool { return len(list) == 0 })
	maps.DeleteFunc(p.dials, func(_ string, slots chan struct{}) bool { return len(slots) == 0 })
	for addr := range p.idle {
		if len(p.closeExpired(addr)) == 0 {
			delete(p.idle, addr)
		}
	}
}

// closeExpired closes the connections to addr that have been idle for so long that the remote side drops them, and returns the others.
// p.mu must be held.
func (p *connPool) closeExpired(addr string) []*Conn {
	p.idle[addr] = slices.DeleteFunc(p.idle[addr], func(c *Conn) bool {
		isExpired := time.Since(c.idleSince) > idleTimeout
		if isExpired {
			_ = c.Close()
		}
		return isExpired
	})
	return p.idle[addr]
}

// get returns an idle connection, or nil.
func (p *connPool) get(addr string) *Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.closeExpired(addr)
	if len(list) == 0 {
		return nil
	}
	c := list[len(list)-1]
	p.idle[addr] = list[:len(list)-1]
	return c
}

// put returns a connection to the pool after a response, or closes it if the pool is full.
func (p *connPool) put(addr string, c *Conn) {
	p.mu.Lock()
	p.sweepIfDue()
	c.idleSince = time.Now()
	p.respondedAt[addr] = c.idleSince
	full := len(p.idle[addr]) >= maxIdleConnsPerAddr
	if !full {
		p.idle[addr] = append(p.idle[addr], c)
	}
	p.mu.Unlock()
	if full {
		_ = c.Close()
	}
}
