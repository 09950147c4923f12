package wire

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

// FirstSender learns from earlier relays of the same kind whether the client or the server sends first.
//
// The final ACK of the TCP handshake can be piggybacked on the client's first data, which makes a relay 5% cheaper.
// With delayed ACKs on, the kernel holds that ACK back for up to 200 ms. Delayed ACKs are turned off at the server's
// first data, because a server that responds in small writes would otherwise wait 40 ms for each.
type FirstSender struct{ side atomic.Int32 }

const (
	senderUnknown int32 = iota
	senderClient
	senderServer
)

// record notes which side of a relay sent first. Once a server has sent first, that result is permanent: a delayed ACK
// would make such a server accept the connection 200 ms late.
func (o *FirstSender) record(fromClient bool) {
	switch known := o.side.Load(); {
	case !fromClient && known != senderServer:
		o.side.Store(senderServer)
	case known == senderUnknown:
		o.side.CompareAndSwap(senderUnknown, senderClient)
	}
}

// setQuickAck sets TCP_QUICKACK: 0 delays ACKs and 1 sends them immediately. Failure is harmless.
func setQuickAck(fd, on int32) {
	_, _, _ = syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, uintptr(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK,
		uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
}
