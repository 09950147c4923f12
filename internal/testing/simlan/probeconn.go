package simlan

import (
	"cmp"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/weir-lb/weir/node/failover/netif"
)

// inboxLen is how many unread messages a socket holds.
const inboxLen = 256

// probeConn is a simulated ARP socket.
type probeConn struct {
	owner  *process
	ipv6   bool
	inbox  chan netif.ProbeMessage
	closed atomic.Bool
}

func (c *probeConn) MAC() string { return c.owner.nic.MAC() }

func (c *probeConn) IsLocalMAC(mac string) bool { return mac == c.MAC() }

func (c *probeConn) Probe(a netip.Addr, to net.HardwareAddr, payload netif.ProbePayload) error {
	if c.closed.Load() {
		return net.ErrClosed
	}
	n := c.owner.nic
	n.countFrame()
	if mac := n.lan.proxyEntry(a); mac != "" && to == nil {
		if n.lan.passesBothWays(n.own.Addr(), n.lan.gateway) {
			n.deliver(netif.ProbeMessage{Addr: a, MAC: mac, IsReply: true})
		}
		return nil
	}
	for _, mac := range n.lan.responders(n.own.Addr(), a) {
		if mac != n.MAC() && (to == nil || to.String() == mac) {
			n.deliver(netif.ProbeMessage{Addr: a, MAC: mac, IsReply: true})
		}
	}
	n.send(netif.ProbeMessage{Addr: a, MAC: n.MAC(), Payload: payload, IsProbe: true}, to.String())
	return nil
}

func (c *probeConn) Solicit(target, _ netip.Addr, to net.HardwareAddr) error {
	if c.closed.Load() {
		return net.ErrClosed
	}
	n := c.owner.nic
	n.countFrame()
	for _, mac := range n.lan.responders(n.own.Addr(), target) {
		if to == nil || to.String() == mac {
			n.deliver(netif.ProbeMessage{Addr: target, MAC: mac, IsReply: true})
		}
	}
	return nil
}

func (c *probeConn) Announce(a netip.Addr, mac net.HardwareAddr, _ netif.AnnouncementForm) error {
	if c.closed.Load() {
		return net.ErrClosed
	}
	n := c.owner.nic
	holder := cmp.Or(mac.String(), n.MAC())
	n.lan.updateARPCaches(n.own.Addr(), a, holder)
	n.countFrame()
	n.lan.snoop(n.own.Addr(), a, holder)
	n.send(netif.ProbeMessage{Addr: a, MAC: holder}, "")
	return nil
}

func (c *probeConn) Receive() (netif.ProbeMessage, error) {
	msg := <-c.inbox
	if c.closed.Load() {
		return netif.ProbeMessage{}, net.ErrClosed
	}
	return msg, nil
}

func (c *probeConn) Close() {
	c.owner.nic.mu.Lock()
	defer c.owner.nic.mu.Unlock()
	c.closeLocked()
}

func (c *probeConn) closeLocked() {
	if c.closed.Swap(true) {
		return
	}
	delete(c.owner.nic.conns, c)
	close(c.inbox)
}
