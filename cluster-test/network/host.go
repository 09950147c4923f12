package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/testing/program"
)

// Host is a network namespace attached to a Network. It shares files and processes with the real machine. Methods on a
// nil Host act on the real machine, so a test that injects no network faults can run with or without namespaces.
type Host struct {
	*namespace
	Name    string
	Addr    netip.Addr
	network *Network
	port    string // its bridge port

	unplugged  atomic.Bool
	filters    atomic.Int32 // number of calls to Filter
	resolvConf string       // replaces /etc/resolv.conf for the host's programs if set
}

// Command is exec.Command on the host. The process is the program itself, not a wrapper, so signals reach it.
func (h *Host) Command(program string, args ...string) *exec.Cmd {
	if h == nil {
		return exec.Command(program, args...)
	}
	if h.resolvConf != "" {
		const script = `mount --bind "$0" /etc/resolv.conf && exec "$@"`
		return h.command("unshare", append([]string{"--mount", "sh", "-c", script, h.resolvConf, program}, args...)...)
	}
	return h.command(program, args...)
}

// UseNameServer makes addr the system's name server for the programs that Command starts from now on. Each of them gets a mount
// namespace of its own, and does not see later mounts.
func (h *Host) UseNameServer(addr netip.Addr) {
	h.t.Helper()
	program.Require(h.t, "unshare")
	h.resolvConf = filepath.Join(h.t.TempDir(), "resolv.conf")
	if err := os.WriteFile(h.resolvConf, fmt.Appendf(nil, "nameserver %v\n", addr), 0o644); err != nil {
		h.t.Fatal(err)
	}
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
	return h.Filter(hook, side+" != lo drop")
}

// Filter adds an nftables rule, such as "tcp dport 7947 drop", to a netfilter hook of the host. The returned function removes it.
func (h *Host) Filter(hook, rule string) (remove func()) {
	table := fmt.Sprint("inet filter", h.filters.Add(1))
	h.runWithStdin(fmt.Sprintf("table %s { chain packets { type filter hook %s priority 0; %s; }; }\n", table, hook, rule), "nft", "-f", "-")
	return func() { h.runWithStdin("delete table "+table+"\n", "nft", "-f", "-") }
}
