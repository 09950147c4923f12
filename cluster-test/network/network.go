// Package network gives tests an isolated network with fault injection: partitions, packet loss and unplugged links.
// Each host is a network namespace, and a bridge connects them. The namespaces are anonymous, so the real machine does
// not see them and they disappear with the test process.
package network

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/testing/program"
)

// Network is a set of hosts connected to one switch, a bridge in its own namespace.
type Network struct {
	t      testing.TB
	prefix netip.Prefix
	ns     *namespace // the switch's namespace

	mu     sync.Mutex
	hosts  int
	blocks map[[2]*Host]bool // from, to
	loss   string            // nftables rule for packet loss
}

// Available reports whether this process may create network namespaces. If it may not, New skips the test.
func Available() bool {
	err := error(unix.EPERM)
	if os.Geteuid() == 0 {
		onDisposableThread(func() { err = unix.Unshare(unix.CLONE_NEWNET) })
	}
	return err == nil
}

// New creates a network for a prefix such as 10.77.0.0/24 and removes it when the test ends. Concurrent tests may use
// the same prefix. Without the required privileges it skips the test.
func New(t testing.TB, prefix string) *Network {
	t.Helper()
	program.RequireRoot(t)
	for _, name := range []string{"ip", "nft", "nsenter"} {
		program.Require(t, name)
	}
	addresses, err := netip.ParsePrefix(prefix)
	if err != nil {
		t.Fatal(err)
	}
	n := &Network{t: t, prefix: addresses, ns: newNamespace(t), blocks: map[[2]*Host]bool{}}
	n.ns.ip("link add switch type bridge", "link set switch up")
	return n
}

// Host adds a host whose eth0 has addr, which must be in the network's prefix.
func (n *Network) Host(name, addr string) *Host {
	n.t.Helper()
	h := &Host{namespace: newNamespace(n.t), Name: name, network: n}
	h.Addr, h.port = n.attach(h.namespace, "eth0", addr)
	return h
}

// attach connects a namespace to the switch through a new device with addr. It returns the address and the bridge port.
func (n *Network) attach(ns *namespace, device, addr string) (at netip.Addr, port string) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	at, err := netip.ParseAddr(addr)
	if err != nil || !n.prefix.Contains(at) {
		n.t.Fatalf("%s is not in subnet %v", addr, n.prefix)
	}
	n.hosts++
	port = fmt.Sprint("port", n.hosts)
	n.ns.ip(
		fmt.Sprintf("link add %s type veth peer name %s netns %s", port, device, ns.path()),
		fmt.Sprintf("link set %s master switch up", port),
	)
	ns.ip("link set lo up", fmt.Sprintf("addr add %v/%d dev %s", at, n.prefix.Bits(), device), "link set "+device+" up")
	return at, port
}

// Block drops packets from one host to another. The reverse direction stays open.
func (n *Network) Block(from, to *Host) {
	n.updateRules(func() { n.blocks[[2]*Host{from, to}] = true })
}

// Unblock undoes Block.
func (n *Network) Unblock(from, to *Host) {
	n.updateRules(func() { delete(n.blocks, [2]*Host{from, to}) })
}

// Partition blocks all traffic between the groups. Hosts in no group still reach every host.
func (n *Network) Partition(groups ...[]*Host) {
	n.updateRules(func() {
		for i, group := range groups {
			for _, others := range append(groups[:i:i], groups[i+1:]...) {
				for _, from := range group {
					for _, to := range others {
						n.blocks[[2]*Host{from, to}] = true
					}
				}
			}
		}
	})
}

// Freeze makes the switch forward nothing, until thaw is called. The hosts keep their links.
func (n *Network) Freeze() (thaw func()) {
	n.ns.ip("link set switch down")
	return func() { n.ns.ip("link set switch up") }
}

// Flood makes the switch send all frames to all hosts, as it does for a MAC address that it has forgotten.
func (n *Network) Flood() { n.ns.ip("link set switch type bridge ageing_time 0") }

// Heal removes all blocks and packet loss. Unplugged hosts stay unplugged.
func (n *Network) Heal() {
	n.updateRules(func() {
		clear(n.blocks)
		n.loss = ""
	})
}

// SetPacketLoss makes the switch drop a random percentage of packets, from 0 to 100.
func (n *Network) SetPacketLoss(percent int, udpOnly bool) {
	n.updateRules(func() {
		n.loss = fmt.Sprintf("numgen random mod 100 <= %d drop", percent-1)
		if percent == 0 {
			n.loss = ""
		} else if udpOnly {
			n.loss = "meta l4proto udp " + n.loss
		}
	})
}

// updateRules calls alter and then atomically replaces the switch's nftables rules.
func (n *Network) updateRules(alter func()) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	alter()
	var rules strings.Builder
	for route := range n.blocks {
		fmt.Fprintf(&rules, "iifname %s oifname %s drop\n", route[0].port, route[1].port)
	}
	fmt.Fprintln(&rules, n.loss)
	n.ns.runWithStdin(fmt.Sprintf(`
		add table bridge faults
		delete table bridge faults
		table bridge faults {
			chain cables {
				type filter hook forward priority 0
				%s
			}
		}
	`, &rules), "nft", "-f", "-")
}
