package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"sync/atomic"
)

// Host is a network namespace attached to a Network. It shares files and processes with the real machine. Methods on a
// nil Host act on the real machine, so a test that injects no network faults can run with or without namespaces.
type Host struct {
	*namespace
	Name    string
	Addr    netip.Addr
	network *Network
	port    string // its bridge port

	unplugged atomic.Bool
}

// Command is exec.Command on the host. The process is the program itself, not a wrapper, so signals reach it.
func (h *Host) Command(program string, args ...string) *exec.Cmd {
	if h == nil {
		return exec.Command(program, args...)
	}
	return h.command(program, args...)
}

// InNamespace runs do in the host's network namespace. Sockets that do creates stay in that namespace wherever they are
// used.
func (h *Host) InNamespace(do func() error) error {
	if h == nil {
		return do()
	}
	return h.run(do)
}

// Dial connects from the host to addr, which must be numeric.
func (h *Host) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = h.InNamespace(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Listen listens on the host.
func (h *Host) Listen(network, addr string) (l net.Listener, err error) {
	err = h.InNamespace(func() error {
		l, err = net.Listen(network, addr)
		return err
	})
	return l, err
}

// Unplug takes the host's link down.
func (h *Host) Unplug() {
	h.unplugged.Store(true)
	h.network.ns.ip("link set " + h.port + " down")
}

// Replug brings the host's link back up.
func (h *Host) Replug() {
	h.network.ns.ip("link set " + h.port + " up")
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
	h.runWithStdin(fmt.Sprintf("table inet wall { chain packets { type filter hook %s priority 0; %s != lo drop; }; }\n", hook, side), "nft", "-f", "-")
	return func() { h.runWithStdin("delete table inet wall\n", "nft", "-f", "-") }
}
