package quicserver

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxPacketSize covers a jumbo frame. quic-go announces a max_udp_payload_size of 1,452, but a client may fill its link
	// before it has learned that.
	maxPacketSize = 9216
	longHeaderBit = 0x80
	fixedBit      = 0x40
)

// packet is a received UDP datagram.
type packet struct {
	remote netip.AddrPort // sender; a link-local address has the interface index as its IPv6 zone
	local  netip.Addr
	tos    byte // the IP header's TOS byte, which holds the ECN bits
	size   int
	data   [maxPacketSize]byte
}

var packetPool = sync.Pool{New: func() any { return new(packet) }}

func newPacket() *packet { return packetPool.Get().(*packet) }

func (p *packet) payload() []byte { return p.data[:p.size] }

func (p *packet) hasLongHeader() bool { return p.size > 0 && p.data[0]&longHeaderBit != 0 }

// parseControl sets the local address and the ECN bits from control messages.
func (p *packet) parseControl(oob []byte) {
	for len(oob) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		if err != nil {
			return
		}
		oob = rest
		switch {
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) == unix.SizeofInet4Pktinfo:
			p.local = netip.AddrFrom4([4]byte(data[8:]))
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) == unix.SizeofInet6Pktinfo:
			p.local = netip.AddrFrom16([16]byte(data)).Unmap()
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_TOS && len(data) == 1:
			p.tos = data[0]
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_TCLASS && len(data) == 4:
			p.tos = byte(binary.NativeEndian.Uint32(data))
		}
	}
}

// appendControl appends a control message.
func appendControl(oob []byte, level, kind int32, data []byte) []byte {
	h := unix.Cmsghdr{Level: level, Type: kind}
	h.SetLen(unix.CmsgLen(len(data)))
	var padding [8]byte
	oob = append(oob, (*[unix.SizeofCmsghdr]byte)(unsafe.Pointer(&h))[:]...)
	return append(append(oob, data...), padding[:unix.CmsgSpace(len(data))-unix.CmsgLen(len(data))]...)
}

func appendTOS(oob []byte, tos byte) []byte {
	return appendControl(oob, unix.IPPROTO_IP, unix.IP_TOS, []byte{tos})
}

// appendPacketInfo appends the control message that selects a source address. It names no interface, so that responses
// follow the routing table.
func appendPacketInfo(oob []byte, local netip.Addr) []byte {
	var info [unix.SizeofInet6Pktinfo]byte
	addr := local.As16()
	if local.Is6() {
		copy(info[:], addr[:])
		return appendControl(oob, unix.IPPROTO_IPV6, unix.IPV6_PKTINFO, info[:])
	}
	copy(info[4:], addr[12:]) // ipi_spec_dst, which the kernel reads
	copy(info[8:], addr[12:]) // ipi_addr, which quic-go reads
	return appendControl(oob, unix.IPPROTO_IP, unix.IP_PKTINFO, info[:unix.SizeofInet4Pktinfo])
}

// cutGSOSegmentSize splits the control messages in oob into the UDP segmentation offload (GSO) segment size, or 0 if there
// is none, and the remaining messages.
func cutGSOSegmentSize(oob []byte) (size int, others []byte) {
	for len(oob) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		if err != nil {
			break
		}
		oob = rest
		if h.Level == unix.IPPROTO_UDP && h.Type == unix.UDP_SEGMENT {
			size = int(binary.NativeEndian.Uint16(data))
		} else {
			others = appendControl(others, h.Level, h.Type, data)
		}
	}
	return size, others
}

// sockaddr is a socket address in the kernel's format, of either IP version.
type sockaddr [unix.SizeofSockaddrInet6]byte

func (a *sockaddr) addrPort() netip.AddrPort {
	port := binary.BigEndian.Uint16(a[2:])
	if binary.NativeEndian.Uint16(a[:]) == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(a[4:])), port)
	}
	addr := netip.AddrFrom16([16]byte(a[8:])).Unmap()
	if zone := binary.NativeEndian.Uint32(a[24:]); zone != 0 {
		addr = addr.WithZone(strconv.FormatUint(uint64(zone), 10))
	}
	return netip.AddrPortFrom(addr, port)
}

// set encodes the address `to` as a sockaddr for a socket of the given IP version. a must be zeroed.
func (a *sockaddr) set(to netip.AddrPort, ipv4 bool) {
	addr := to.Addr().As16()
	binary.BigEndian.PutUint16(a[2:], to.Port())
	if ipv4 {
		binary.NativeEndian.PutUint16(a[:], unix.AF_INET)
		copy(a[4:], addr[12:])
		return
	}
	binary.NativeEndian.PutUint16(a[:], unix.AF_INET6)
	copy(a[8:], addr[:])
	if zone := to.Addr().Zone(); zone != "" {
		index, _ := strconv.ParseUint(zone, 10, 32) // cannot fail: addrPort sets the zone to a numeric interface index
		binary.NativeEndian.PutUint32(a[24:], uint32(index))
	}
}
