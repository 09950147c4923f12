package vip

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// ICMP message types (RFC 792, RFC 4443).
const (
	echoRequest4, echoReply4 = 8, 0
	echoRequest6, echoReply6 = 128, 129
)

// Ping reports whether a host answers an ICMP echo request within timeout. Unlike ARP, the request and its response
// are subject to this machine's firewall.
func (linuxKernel) Ping(l netif.Interface, host netip.Addr, timeout time.Duration) bool {
	// Type, code, checksum, identifier, sequence number. The kernel computes the checksum for IPv6.
	network := "ip4:1"
	request := []byte{echoRequest4, 0, 0x17, 0x27, 'w', 'e', 'i', 's'}
	response := byte(echoReply4)
	if host.Is6() {
		network = "ip6:58"
		request[0] = echoRequest6
		response = echoReply6
	}
	to := &net.IPAddr{IP: host.AsSlice()}
	if host.Is6() && host.IsLinkLocalUnicast() {
		to.Zone = l.Name
	}
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { sendThrough(int(fd), l, host.Is6()) })
	}}
	dialed, err := dialer.Dial(network, to.String())
	if err != nil {
		return false
	}
	conn := dialed.(*net.IPConn)
	defer conn.Close()
	if _, err := conn.Write(request); err != nil || conn.SetReadDeadline(time.Now().Add(timeout)) != nil {
		return false
	}
	for b := make([]byte, 128); ; {
		n, _, err := conn.ReadFromIP(b)
		if err != nil {
			return false
		}
		if n == len(request) && b[0] == response && bytes.Equal(b[4:n], request[4:]) {
			return true
		}
	}
}

// sendThrough makes a socket send through an interface, so that another link to the host cannot hide the failure of this one.
func sendThrough(fd int, l netif.Interface, ipv6 bool) {
	index := int(int32(binary.NativeEndian.Uint32(binary.BigEndian.AppendUint32(nil, uint32(l.Index)))))
	if ipv6 { // on error, the routes decide
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_UNICAST_IF, index)
	} else {
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_UNICAST_IF, index)
	}
}
