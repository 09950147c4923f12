package harness

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

// FaultyBackend is a backend that can be made to refuse connections or hang, and to recover.
type FaultyBackend struct {
	t      *testing.T
	Addr   string
	server *http.Server // nil while it refuses connections

	mu      sync.Mutex
	hanging chan struct{} // if not nil, requests block until it is closed
}

// NewFaultyBackend starts a healthy backend.
func NewFaultyBackend(t *testing.T) *FaultyBackend {
	t.Helper()
	p := &FaultyBackend{t: t, Addr: FreeAddress(t)}
	p.listen()
	t.Cleanup(func() { p.Recover(); p.Refuse() })
	return p
}

// ServeHTTP implements http.Handler.
func (p *FaultyBackend) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	silent := p.hanging
	p.mu.Unlock()
	if silent != nil {
		select {
		case <-silent:
		case <-r.Context().Done():
		}
	}
}

func (p *FaultyBackend) listen() {
	p.t.Helper()
	ln, err := net.Listen("tcp", p.Addr)
	if err != nil {
		p.t.Fatal(err)
	}
	p.server = &http.Server{Handler: p}
	go func(s *http.Server) { _ = s.Serve(ln) }(p.server) // returns on Close
}

// Refuse closes the listener and all connections, as if the process had died.
func (p *FaultyBackend) Refuse() {
	if p.server != nil {
		_ = p.server.Close()
		p.server = nil
	}
}

// Hang makes the backend accept requests without responding.
func (p *FaultyBackend) Hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hanging = make(chan struct{})
}

// Recover makes the backend healthy again.
func (p *FaultyBackend) Recover() {
	p.mu.Lock()
	if p.hanging != nil {
		close(p.hanging)
		p.hanging = nil
	}
	p.mu.Unlock()
	if p.server == nil {
		p.listen()
	}
}

// PeerState returns a server's current state on the node.
func (n *Node) PeerState(addr string) (string, error) {
	u, err := n.Client().Upstream(n.Cluster.T.Context(), "app")
	if err != nil {
		return "", err
	}
	for _, s := range u.Servers {
		for _, p := range s.Peers {
			if p.Addr == addr {
				return p.State, nil
			}
		}
	}
	return "", fmt.Errorf("%s has no server %s", n.Name, addr)
}

// AwaitState waits until a server's state on the node satisfies want, and returns when that happened.
func (n *Node) AwaitState(addr string, want func(state string) bool) (time.Time, error) {
	err := WaitFor(n.Cluster.T.Context(), func() error {
		state, err := n.PeerState(addr)
		if err == nil && !want(state) {
			err = fmt.Errorf("%s on %s is %s", addr, n.Name, state)
		}
		return err
	})
	return time.Now(), err
}
