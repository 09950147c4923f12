package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"sync/atomic"
)

// Host is one machine at the network, as far as sockets and addresses go. Files and processes it shares with the machine.
// What is done on a nil Host is done on the machine itself: a test that needs no cables can run in both places.
type Host struct {
	*space
	Name    string
	Addr    netip.Addr
	network *Network
	port    string // its place in the switch

	unplugged atomic.Bool
}

// Command is exec.Command on the host. It is the program itself, so that signals reach it.
func (h *Host) Command(program string, args ...string) *exec.Cmd {
	if h == nil {
		return exec.Command(program, args...)
	}
	return h.command(program, args...)
}

// Within runs something whose sockets are to be the host's. They stay there, wherever they are used.
func (h *Host) Within(do func() error) error {
	if h == nil {
		return do()
	}
	return h.within(do)
}

// Dial connects from the host, to the address of another one, a number.
func (h *Host) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = h.Within(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Listen listens on the host.
func (h *Host) Listen(network, addr string) (l net.Listener, err error) {
	err = h.Within(func() error {
		l, err = net.Listen(network, addr)
		return err
	})
	return l, err
}

// Cut pulls the cable of the host.
func (h *Host) Cut() {
	h.unplugged.Store(true)
	h.network.space.ip("link set " + h.port + " down")
}

// Mend plugs it in again.
func (h *Host) Mend() {
	h.network.space.ip("link set " + h.port + " up")
	h.unplugged.Store(false)
}

// Reaches reports whether the switch forwards frames between two hosts in both directions.
func (h *Host) Reaches(other *Host) bool {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	return !h.unplugged.Load() && !other.unplugged.Load() && !n.blocks[[2]*Host{h, other}] && !n.blocks[[2]*Host{other, h}]
}

// Firewall has the host drop all IP packets except those on loopback at a netfilter hook, "input" or "output". ARP
// still passes. The returned function removes the rule.
func (h *Host) Firewall(hook string) (remove func()) {
	side := map[string]string{"input": "iif", "output": "oif"}[hook]
	h.feed(fmt.Sprintf("table inet wall { chain packets { type filter hook %s priority 0; %s != lo drop; }; }\n", hook, side), "nft", "-f", "-")
	return func() { h.feed("delete table inet wall\n", "nft", "-f", "-") }
}
