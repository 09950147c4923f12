package listen

import (
	"bytes"
	"encoding/binary"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// hasHalfOpen reports whether any of the ports has a connection in state SYN_RECV. A connection stays in that state
// while the accept queue is full, although the client considers it established.
func hasHalfOpen(ports map[uint16]bool) bool {
	if found, err := queryHalfOpen(ports); err == nil {
		return found
	}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, err := os.ReadFile(table)
		if err == nil && tableHasHalfOpen(text, ports) { // an unreadable table counts as empty
			return true
		}
	}
	return false
}

// queryHalfOpen queries sock_diag(7) for connections in state SYN_RECV. This takes milliseconds, while /proc/net/tcp
// takes seconds on a busy host, but not every kernel supports it.
func queryHalfOpen(ports map[uint16]bool) (found bool, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	buf := make([]byte, 32<<10)
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if _, err := unix.Write(fd, halfOpenRequest(family)); err != nil {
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
				case ports[binary.BigEndian.Uint16(m.Data[4:])]: // idiag_sport
					return true, nil
				}
			}
		}
	}
	return false, nil
}

// halfOpenRequest returns a netlink header followed by a struct inet_diag_req_v2.
func halfOpenRequest(family byte) []byte {
	const size, synRecv = unix.SizeofNlMsghdr + 56, 3
	request := make([]byte, size)
	binary.NativeEndian.PutUint32(request, size)
	binary.NativeEndian.PutUint16(request[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := request[unix.SizeofNlMsghdr:]
	body[0], body[1] = family, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(body[4:], 1<<synRecv)
	return request
}

// tableHasHalfOpen reports whether a proc_net_tcp(5) table has a connection in state SYN_RECV on one of the ports.
func tableHasHalfOpen(table []byte, ports map[uint16]bool) bool {
	const local, state = 1, 3
	for line := range bytes.Lines(table) {
		fields := bytes.Fields(line)
		if len(fields) <= state || string(fields[state]) != "03" {
			continue
		}
		address := fields[local]
		port, err := strconv.ParseUint(string(address[bytes.IndexByte(address, ':')+1:]), 16, 16)
		if err == nil && ports[uint16(port)] {
			return true
		}
	}
	return false
}
