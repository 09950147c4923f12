package steerer

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/netif"
)

// MarkListener lets the rules tell a TCP listener from its connections. It needs CAP_NET_RAW, unless the listener has the mark.
// isAllowed reports whether the listener's address, which may be a wildcard, is one of the configuration.
func MarkListener(listener *os.File, isAllowed func(netip.AddrPort) bool) error {
	raw, err := listener.SyscallConn()
	if err != nil {
		return err
	}
	var markErr error
	err = raw.Control(func(fd uintptr) { markErr = markListener(int(fd), isAllowed) })
	return errors.Join(err, markErr)
}

func markListener(fd int, isAllowed func(netip.AddrPort) bool) error {
	if isMarked, _ := unix.GetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TRANSPARENT); isMarked != 0 {
		return nil
	}
	var bound netip.AddrPort
	switch name, _ := unix.Getsockname(fd); name := name.(type) {
	case *unix.SockaddrInet4:
		bound = netip.AddrPortFrom(netip.AddrFrom4(name.Addr), uint16(name.Port))
	case *unix.SockaddrInet6:
		bound = netip.AddrPortFrom(netip.AddrFrom16(name.Addr).Unmap(), uint16(name.Port))
	}
	if kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); kind != unix.SOCK_STREAM || !isAllowed(bound) {
		return unix.EINVAL
	}
	return os.NewSyscallError("setsockopt(IP_TRANSPARENT)", unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TRANSPARENT, 1))
}

// Sets of TCP states.
const (
	handshakeState = 1 << unix.BPF_TCP_SYN_RECV
	timeWaitState  = 1 << unix.BPF_TCP_TIME_WAIT
	// openStates omits FIN_WAIT2, in which the client has received everything.
	openStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_FIN_WAIT1 | 1<<unix.BPF_TCP_CLOSE_WAIT |
		1<<unix.BPF_TCP_CLOSING | 1<<unix.BPF_TCP_LAST_ACK
)

// socketID is a struct inet_diag_sockid with its address family; see sock_diag(7).
type socketID struct {
	family uint8
	raw    [48]byte
}

func (id *socketID) addrPort(portOffset, addrOffset int) netip.AddrPort {
	addr := netip.AddrFrom16([16]byte(id.raw[addrOffset:])).Unmap()
	if id.family == unix.AF_INET {
		addr = netip.AddrFrom4([4]byte(id.raw[addrOffset:]))
	}
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(id.raw[portOffset:]))
}

func (id *socketID) local() netip.AddrPort  { return id.addrPort(0, 4) }
func (id *socketID) remote() netip.AddrPort { return id.addrPort(2, 20) }

// request returns a message with a struct inet_diag_req_v2.
func (id *socketID) request(kind, flags int, states uint32) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData(binary.NativeEndian.AppendUint32([]byte{id.family, unix.IPPROTO_TCP, 0, 0}, states))
	request.AddRawData(id.raw[:])
	return request
}

// eachSocket visits the TCP sockets that are in one of the states.
func eachSocket(family uint8, states uint32, visit func(*socketID)) error {
	id := socketID{family: family}
	request := id.request(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, states)
	return request.ExecuteIter(unix.NETLINK_SOCK_DIAG, unix.SOCK_DIAG_BY_FAMILY, func(message []byte) bool {
		const idOffset = 4 // in a struct inet_diag_msg
		copy(id.raw[:], message[min(idOffset, len(message)):])
		visit(&id)
		return true
	})
}

// findSockets returns the TCP sockets of some ports of an address that are in one of the states.
func findSockets(addr netip.Addr, ports map[uint16]bool, states uint32) (found []socketID, err error) {
	families := []uint8{unix.AF_INET6} // an IPv6 socket may have an IPv4 connection
	if addr.Is4() {
		families = append(families, unix.AF_INET)
	}
	for _, family := range families {
		err = eachSocket(family, states, func(id *socketID) {
			if id.local().Addr() == addr && ports[id.local().Port()] {
				found = append(found, *id)
			}
		})
	}
	return found, err // that of the address's own family
}

// Connections implements netif.Steerer.
func (*Steerer) Connections(addr netip.Addr, ports []uint16, withHandshakes bool) ([]netif.Flow, error) {
	return Connections(addr, ports, withHandshakes)
}

// Connections is netif.Steerer.Connections. It needs no privileges.
func Connections(addr netip.Addr, ports []uint16, withHandshakes bool) ([]netif.Flow, error) {
	if withHandshakes {
		return findFlows(addr, ports, openStates|handshakeState)
	}
	return findFlows(addr, ports, openStates)
}

// HalfOpen implements netif.Steerer.
func (*Steerer) HalfOpen(addr netip.Addr, ports []uint16) ([]netif.Flow, error) {
	return HalfOpen(addr, ports)
}

// HalfOpen is netif.Steerer.HalfOpen. It needs no privileges.
func HalfOpen(addr netip.Addr, ports []uint16) ([]netif.Flow, error) {
	return findFlows(addr, ports, handshakeState)
}

func findFlows(addr netip.Addr, ports []uint16, states uint32) (flows []netif.Flow, err error) {
	isListed := map[uint16]bool{}
	for _, port := range ports {
		isListed[port] = true
	}
	sockets, err := findSockets(addr, isListed, states)
	for _, id := range sockets {
		flows = append(flows, netif.Flow{Client: id.remote(), Port: id.local().Port()})
	}
	return flows, err
}

// endTimeWait destroys the sockets in TIME_WAIT after the order in which packets visit the nodes has changed. A client may have used
// the same port again on another node, and such a socket would take the packets of that connection. Linux can do that since 6.0.
func (s *Steerer) endTimeWait(plan *netif.SteeringPlan) {
	if !slices.ContainsFunc(plan.Groups, func(g netif.PortGroup) bool { return len(g.Search) > 0 }) {
		return
	}
	s.timeWaitMu.Lock()
	defer s.timeWaitMu.Unlock()
	sockets, _ := findSockets(plan.Addr, portsOf(plan, netif.TCP), timeWaitState) // the others end within a minute
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	for _, id := range sockets {
		_, _ = unix.Write(fd, id.request(nl.SOCK_DESTROY, 0, timeWaitState).Serialize()) // it may have ended since
	}
}
