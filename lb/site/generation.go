package site

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
)

// Generation is what of one configuration serves requests. It ends when another
// has taken its place and its last request is done.
type Generation struct {
	Number    uint64
	Slots     int // memos of a request
	Addresses []*Address
	Listeners Listeners
	Bindings  map[*listen.Socket]*listen.Binding // to the addresses
	Retired   chan struct{}                      // closed at the end of the last request
	Tracer    Tracer                             // hears of each request that has ended; nil: nobody does

	users   atomic.Int64 // requests in work, and one for being current
	tunnels atomic.Int64 // upgraded connections, and one while there are users
	end     sync.Once
	close   func()
}

// Tracer keeps the ways of some requests.
type Tracer interface{ Ended(*request.Request) }

// New returns a generation that is in use; close is called at its end.
func New(number uint64, close func()) *Generation {
	g := &Generation{Number: number, Listeners: Listeners{}, Retired: make(chan struct{}), close: close}
	g.users.Store(1)
	g.tunnels.Store(1)
	return g
}

// Find returns the address that a connection reached; nil where the generation
// does not listen there.
func (g *Generation) Find(socket *listen.Socket, local net.Addr) *Address {
	i := g.Spec(socket, local)
	if i < 0 || i >= len(g.Addresses) { // it is for sessions of stream
		return nil
	}
	return g.Addresses[i]
}

// Spec returns the place of the address that a connection reached among all that
// are listened on; -1: the generation does not listen there.
func (g *Generation) Spec(socket *listen.Socket, local net.Addr) int {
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

// Hold keeps the generation from ending until Release.
func (g *Generation) Hold() { g.users.Add(1) }

// Release lets a generation go; the last one to do so ends it.
func (g *Generation) Release() {
	if g.users.Add(-1) == 0 {
		g.end.Do(func() {
			g.LeaveTunnel()
			close(g.Retired)
		})
	}
}

// EnterTunnel is Release for a request that leaves HTTP: it holds the
// generation no longer, only the logs in which its end is written.
func (g *Generation) EnterTunnel() {
	g.tunnels.Add(1)
	g.Release()
}

// LeaveTunnel lets the logs go.
func (g *Generation) LeaveTunnel() {
	if g.tunnels.Add(-1) == 0 {
		g.close()
	}
}
