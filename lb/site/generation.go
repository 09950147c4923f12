package site

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
)

// Generation is one compiled configuration. It is retired once it has been replaced and its last request has finished.
type Generation struct {
	Number    uint64
	Slots     int // variable memos per request
	Addresses []*Address
	Listeners Listeners
	Bindings  map[*listen.Socket]*listen.Binding // map each socket to its addresses
	Retired   chan struct{}                      // closed when the last request finishes
	Tracer    Tracer                             // notified of each finished request; may be nil

	refs       atomic.Int64 // requests in flight, plus one while this is the current generation
	logRefs    atomic.Int64 // upgraded connections, plus one while refs > 0
	retireOnce sync.Once
	close      func()
}

// Tracer records traces of selected requests.
type Tracer interface{ Ended(*request.Request) }

// New returns a generation with one reference. close is called after its last request and tunnel have ended.
func New(number uint64, close func()) *Generation {
	g := &Generation{Number: number, Listeners: Listeners{}, Retired: make(chan struct{}), close: close}
	g.refs.Store(1)
	g.logRefs.Store(1)
	return g
}

// FindAddress returns the HTTP listen address of a connection, or nil if the generation does not listen there.
func (g *Generation) FindAddress(socket *listen.Socket, local net.Addr) *Address {
	i := g.SpecIndex(socket, local)
	if i < 0 || i >= len(g.Addresses) { // indexes past the end are stream addresses
		return nil
	}
	return g.Addresses[i]
}

// SpecIndex returns the index of a connection's address among all listen addresses, or -1 if the generation does not
// listen there.
func (g *Generation) SpecIndex(socket *listen.Socket, local net.Addr) int {
	if b := g.Bindings[socket]; b != nil {
		return b.Spec(local)
	}
	for _, b := range g.Bindings {
		if b.Replaces(socket, local) {
			return b.Spec(local)
		}
	}
	return -1
}

// Retain adds a reference, which keeps the generation alive until Release.
func (g *Generation) Retain() { g.refs.Add(1) }

// Release drops a reference. The last one retires the generation.
func (g *Generation) Release() {
	if g.refs.Add(-1) == 0 {
		g.retireOnce.Do(func() {
			g.LeaveTunnel()
			close(g.Retired)
		})
	}
}

// EnterTunnel replaces Release for a request that becomes a tunnel. The tunnel keeps only the generation's logs open,
// for its final log entry.
func (g *Generation) EnterTunnel() {
	g.logRefs.Add(1)
	g.Release()
}

// LeaveTunnel drops a reference to the logs. The last one closes them.
func (g *Generation) LeaveTunnel() {
	if g.logRefs.Add(-1) == 0 {
		g.close()
	}
}
