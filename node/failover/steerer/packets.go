package steerer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
	"github.com/weir-lb/weir/node/failover/nft"
)

const (
	ipv4HeaderLen = 20
	ipv6HeaderLen = 40
	tcpHeaderLen  = 20
	defaultTTL    = 64

	discardPort = 9
	// promptedMemory is how long a client may take to answer a prompt.
	promptedMemory = 2 * time.Second
	// promptSendTimeout limits the wait for room in the queue of the interface.
	promptSendTimeout = 20 * time.Millisecond
)

// probeTag returns the sequence number of a node's probes, which tells a peer where to return them.
func probeTag(node netip.Addr) []byte {
	b := node.As16()
	return b[12:]
}

// firstPeerNumber and all higher numbers are for peers.
const firstPeerNumber = 1 << 15

// numberPeers gives each new peer a number that no recent peer has had.
func (a *address) numberPeers() {
	numbers := map[netip.Addr]uint16{}
	for _, p := range a.Peers {
		number, exists := a.numbers[p.Addr]
		if !exists {
			a.lastNumber++
			number = firstPeerNumber | a.lastNumber
		}
		numbers[p.Addr] = number
	}
	a.numbers = numbers
}

// Probe implements netif.Steerer.
func (s *Steerer) Probe(addr netip.Addr) (answers netif.ProbeAnswers, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.planned(addr)
	if err != nil {
		return answers, err
	}
	if s.packets == nil {
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0) // it receives nothing
		if err != nil {
			return answers, os.NewSyscallError("socket", err)
		}
		s.packets = os.NewFile(uintptr(fd), "packet socket")
	}
	a.sendProbes(int(s.packets.Fd()))
	for _, p := range a.Peers {
		hasAnswered, err := s.table(addr).Contains(setAnswered, portBytes(a.numbers[p.Addr]))
		if err != nil {
			return answers, err
		}
		if hasAnswered {
			answers.Returned = append(answers.Returned, p.Addr)
		}
	}
	answers.Present = s.findPresent(a)
	return answers, nil
}

func (a *address) sendProbes(fd int) {
	etherType := familyOf(a.Addr).etherType
	port := uint16(discardPort)
	if i := slices.IndexFunc(a.Groups, func(g netif.PortGroup) bool { return g.Protocol == netif.TCP }); i >= 0 {
		port = a.Groups[i].Ports[0] // the network may filter others
	}
	for _, p := range a.Peers {
		mac, _ := net.ParseMAC(p.MAC) // Apply has checked it
		to := &unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(portBytes(etherType)), Ifindex: a.link.iface.Index}
		to.Halen = uint8(copy(to.Addr[:], mac))
		probe := emptySegment{
			flags:    flagACK,
			from:     netip.AddrPortFrom(familyOf(a.Addr).probeSource, a.numbers[p.Addr]),
			to:       netip.AddrPortFrom(a.Addr, port),
			sequence: binary.BigEndian.Uint32(probeTag(a.link.Addr)),
			ack:      a.probeNonce,
		}
		_ = unix.Sendto(fd, probe.packet(), unix.MSG_DONTWAIT, to) // the peer then does not answer
	}
}

// promptBudget enforces netif.MaxPromptsPerSec.
type promptBudget struct {
	since time.Time
	used  int
}

func (b *promptBudget) take(n int) bool {
	if time.Since(b.since) >= time.Second {
		*b = promptBudget{since: time.Now()}
	}
	if b.used+n > netif.MaxPromptsPerSec {
		return false
	}
	b.used += n
	return true
}

// Prompt implements netif.Steerer. A client answers a segment outside its window with its true sequence numbers (RFC 9293, 3.10.7.4),
// which a valid reset needs. NAT on Linux drops such a segment unless it is a SYN-ACK, and other firewalls drop that, so both are sent.
func (s *Steerer) Prompt(addr netip.Addr, connections []netif.Flow) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, err := s.planned(addr)
	if err != nil {
		return err
	}
	if err := a.checkFlows(connections, netif.TCP, netif.MaxPromptsPerSec); err != nil {
		return err
	}
	if !s.prompts.take(len(connections)) {
		return fmt.Errorf("more than %d prompts in a second", netif.MaxPromptsPerSec)
	}
	fd, err := openRawSocket(addr)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	b := s.table(addr).Edit()
	b.RenewElements(setPrompted, promptedMemory, flowKeys(connections)...)
	if err := b.Commit(); err != nil && !errors.Is(err, nft.ErrPending) {
		return asBusy(err)
	}
	return sendPrompts(fd, addr, connections)
}

func sendPrompts(fd int, addr netip.Addr, connections []netif.Flow) error {
	numRefused := 0
	kinds := []byte{flagACK, flagSYN | flagACK}
	for _, c := range connections {
		for _, flags := range kinds {
			prompt := emptySegment{from: netip.AddrPortFrom(addr, c.Port), to: c.Client, flags: flags}
			switch err := unix.Sendto(fd, prompt.packet(), 0, sockaddrOf(c.Client.Addr())); { // other errors concern only one client
			case errors.Is(err, unix.EAGAIN):
				return os.NewSyscallError("sendto", err)
			case errors.Is(err, unix.EPERM):
				numRefused++
			}
		}
	}
	if numRefused > 0 && numRefused == len(kinds)*len(connections) {
		return fmt.Errorf("this node's firewall drops the segments; accept all output from %s before its rules for connection states", addr)
	}
	return nil
}

// openRawSocket opens a socket that sends IP packets by the routes for source. It fails unless the machine has that address.
func openRawSocket(source netip.Addr) (fd int, err error) {
	fd, err = unix.Socket(addressFamily(source), unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	if err := unix.Bind(fd, sockaddrOf(source)); err != nil {
		return -1, errors.Join(os.NewSyscallError("bind", err), unix.Close(fd))
	}
	timeout := unix.NsecToTimeval(int64(promptSendTimeout))
	_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout) // it fails only for an invalid time
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 8<<20)     // packets for absent neighbors wait in the buffer
	return fd, nil
}

func sockaddrOf(addr netip.Addr) unix.Sockaddr {
	if addr.Is4() {
		return &unix.SockaddrInet4{Addr: addr.As4()}
	}
	return &unix.SockaddrInet6{Addr: addr.As16()}
}

// emptySegment is a TCP segment without data.
type emptySegment struct {
	flags         byte
	from, to      netip.AddrPort
	sequence, ack uint32
}

// packet returns the segment with its IP header.
func (s emptySegment) packet() []byte { return s.packetOf(unix.IPPROTO_TCP, defaultTTL) }

// packetOf is like packet, with other values in the IP header.
func (s emptySegment) packetOf(protocol, ttl byte) []byte {
	const window, checksumOffset = 1024, 16
	addrs := slices.Concat(s.from.Addr().AsSlice(), s.to.Addr().AsSlice())
	tcp := slices.Concat(portBytes(s.from.Port()), portBytes(s.to.Port()))
	tcp = binary.BigEndian.AppendUint32(tcp, s.sequence)
	tcp = binary.BigEndian.AppendUint32(tcp, s.ack)
	tcp = append(tcp, tcpHeaderLen/4<<4, s.flags, window>>8, 0, 0, 0, 0, 0)
	pseudoHeader := slices.Concat(addrs, []byte{0, unix.IPPROTO_TCP, 0, tcpHeaderLen})
	binary.BigEndian.PutUint16(tcp[checksumOffset:], checksum(slices.Concat(pseudoHeader, tcp)))
	if s.from.Addr().Is6() {
		return slices.Concat([]byte{6 << 4, 0, 0, 0, 0, tcpHeaderLen, protocol, ttl}, addrs, tcp)
	}
	const dontFragment, headerChecksumOffset = 0x40, 10
	ip := []byte{4<<4 | ipv4HeaderLen/4, 0, 0, ipv4HeaderLen + tcpHeaderLen, 0, 0, dontFragment, 0, ttl, protocol, 0, 0}
	ip = append(ip, addrs...)
	binary.BigEndian.PutUint16(ip[headerChecksumOffset:], checksum(ip))
	return append(ip, tcp...)
}

// checksum returns the Internet checksum (RFC 1071) of an even number of bytes.
func checksum(b []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(b, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
