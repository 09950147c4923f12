package vip

import (
	"io"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	firstInterfaceMAC  = "02:00:00:00:09:01"
	secondInterfaceMAC = "02:00:00:00:01:01"
)

// twoInterfaceConn is the socket of a machine with two interfaces in one segment. It receives one message.
type twoInterfaceConn struct {
	netif.ProbeConn
	message *netif.ProbeMessage
}

func (c *twoInterfaceConn) MAC() string { return firstInterfaceMAC }

func (c *twoInterfaceConn) IsLocalMAC(mac string) bool {
	return mac == firstInterfaceMAC || mac == secondInterfaceMAC
}

func (c *twoInterfaceConn) Receive() (netif.ProbeMessage, error) {
	if c.message == nil {
		return netif.ProbeMessage{}, io.EOF
	}
	msg := *c.message
	c.message = nil
	return msg, nil
}

func TestReplyOfOwnSecondInterfaceIsNoConflict(t *testing.T) {
	t.Parallel()
	addr := netip.MustParseAddr("10.9.0.20")
	for _, c := range []struct {
		name, mac                string
		isHeld, isReply, isClaim bool
	}{
		{name: "own reply", mac: secondInterfaceMAC, isHeld: true, isReply: true},
		{name: "reply of another machine", mac: "02:00:00:00:01:02", isHeld: true, isReply: true, isClaim: true},
		{name: "announcement from a shared MAC address", mac: secondInterfaceMAC, isHeld: true, isClaim: true},
		{name: "reply from a shared MAC address to a standby", mac: secondInterfaceMAC, isReply: true, isClaim: true},
	} {
		w := &recordingProbeConn{
			ProbeConn: &twoInterfaceConn{message: &netif.ProbeMessage{Addr: addr, MAC: c.mac, IsReply: c.isReply}},
			records:   map[netip.Addr]*addressRecord{addr: {isHeld: c.isHeld}},
		}
		w.readLoop()
		if isClaim := w.record(addr).holder.mac == c.mac; isClaim != c.isClaim {
			t.Errorf("%s: counts as a claim: %v, want %v", c.name, isClaim, c.isClaim)
		}
	}
}
