package httpserver

import (
	"syscall"
	"unsafe"
)

// TCPInfo returns the TCP_INFO of the client connection, for the `$tcpinfo_…` variables.
func (x *exchange) TCPInfo() (info syscall.TCPInfo, ok bool) {
	conn, ok := x.c.Socket.Conn().(syscall.Conn)
	if !ok {
		return info, false
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return info, false
	}
	var failure syscall.Errno
	err = raw.Control(func(fd uintptr) {
		size := uint32(syscall.SizeofTCPInfo)
		_, _, failure = syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	return info, err == nil && failure == 0
}
