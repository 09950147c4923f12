package clustertest

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"
)

// faultyBackend is a backend that can be made to refuse connections or hang, and to recover.
type faultyBackend struct {
	t      *testing.T
	addr   string
	server *http.Server // nil while it refuses connections

	mu      sync.Mutex
	hanging chan struct{} // if not nil, requests block until it is closed
}

// newFaultyBackend starts a healthy backend.
func newFaultyBackend(t *testing.T) *faultyBackend {
	t.Helper()
	p := &faultyBackend{t: t, addr: freeAddress(t)}
	p.listen()
	t.Cleanup(func() { p.recover(); p.refuse() })
	return p
}

// ServeHTTP implements http.Handler.
func (p *faultyBackend) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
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

func (p *faultyBackend) listen() {
	p.t.Helper()
	ln, err := net.Listen("tcp", p.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	p.server = &http.Server{Handler: p}
	go func(s *http.Server) { _ = s.Serve(ln) }(p.server) // returns on Close
}

// refuse closes the listener and all connections, as if the process had died.
func (p *faultyBackend) refuse() {
	if p.server != nil {
		_ = p.server.Close()
		p.server = nil
	}
}

// hang makes the backend accept requests without responding.
func (p *faultyBackend) hang() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hanging = make(chan struct{})
}

// recover makes the backend healthy again.
func (p *faultyBackend) recover() {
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

// peerState returns a server's current state on the node.
func (n *clusterNode) peerState(addr string) (string, error) {
	u, err := n.client().Upstream(n.cluster.t.Context(), "app")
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
	return "", fmt.Errorf("%s has no server %s", n.name, addr)
}

// awaitState waits until a server's state on the node satisfies want, and returns when that happened.
func (n *clusterNode) awaitState(addr string, want func(state string) bool) (time.Time, error) {
	err := waitFor(n.cluster.t.Context(), func() error {
		state, err := n.peerState(addr)
		if err == nil && !want(state) {
			err = fmt.Errorf("%s on %s is %s", addr, n.name, state)
		}
		return err
	})
	return time.Now(), err
}
