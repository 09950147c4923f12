package listen

import (
	"bytes"
	"encoding/binary"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasSynRecvConns reports whether any of the ports has a connection in state SYN_RECV. A connection stays in that state
// while the accept queue is full, although the client considers it established.
func hasSynRecvConns(ports map[uint16]bool) bool {
	if found, err := querySynRecvConns(ports); err == nil {
		return found
	}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, err := os.ReadFile(table)
		if err == nil && tableHasSynRecvConns(text, ports) { // an unreadable /proc/net file counts as having no half-open connections
			return true
		}
	}
	return false
}

// querySynRecvConns queries sock_diag(7) for connections in state SYN_RECV. This takes milliseconds, while /proc/net/tcp
// takes seconds on a busy host, but not every kernel supports it.
func querySynRecvConns(ports map[uint16]bool) (found bool, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	buf := make([]byte, 32<<10)
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if _, err := unix.Write(fd, synRecvNetlinkRequest(family)); err != nil {
			return false, err
		}
		for done := false; !done; {
			n, err := unix.Read(fd, buf)
			if err != nil {
				return false, err
			}
			messages, err := syscall.ParseNetlinkMessage(buf[:n])
			if err != nil {
				return false, err
			}
			for _, m := range messages {
				switch {
				case m.Header.Type == unix.NLMSG_DONE && len(m.Data) >= 4 && binary.NativeEndian.Uint32(m.Data) == 0:
					done = true
				case m.Header.Type != unix.SOCK_DIAG_BY_FAMILY || len(m.Data) < 6:
					return false, syscall.EPROTO
				case ports[binary.BigEndian.Uint16(m.Data[4:])]: // the connection's local port (idiag_sport) is one of the listening ports
					return true, nil
				}
			}
		}
	}
	return false, nil
}

// synRecvNetlinkRequest returns a netlink header followed by a struct inet_diag_req_v2.
func synRecvNetlinkRequest(family byte) []byte {
	const size, synRecv = unix.SizeofNlMsghdr + 56, 3
	request := make([]byte, size)
	binary.NativeEndian.PutUint32(request, size)
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := request[unix.SizeofNlMsghdr:]
	body[0] = family
	body[1] = unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(body[4:], 1<<synRecv)
	return request
}

// tableHasSynRecvConns reports whether a proc_net_tcp(5) table has a connection in state SYN_RECV on one of the ports.
func tableHasSynRecvConns(table []byte, ports map[uint16]bool) bool {
	const localAddrColumn, stateColumn = 1, 3
	for line := range bytes.Lines(table) {
		fields := bytes.Fields(line)
		if len(fields) <= stateColumn || string(fields[stateColumn]) != "03" {
			continue
		}
		address := fields[localAddrColumn]
		port, err := strconv.ParseUint(string(address[bytes.IndexByte(address, ':')+1:]), 16, 16)
		if err == nil && ports[uint16(port)] {
			return true
		}
	}
	return false
}
