package wire

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

// Opener is who speaks first in relays of one kind, as earlier ones have shown.
//
// The last packet of TCP's handshake only says that the one before it has come. A client's first bytes say so, too, and a relay
// that needs no packet for it costs a 20th less. The system leaves it out, for up to 200 ms, for a socket that puts its
// acknowledgements off. That ends with the server's first bytes: one that answers in small pieces would wait 40 ms for each.
type Opener struct{ known atomic.Int32 }

const (
	unknown int32 = iota
	byClient
	byServer
)

// learn takes note of the first bytes of a relay. Servers that spoke first once are never again taken for such as wait for their
// clients: they would hear 200 ms late that they have one.
func (o *Opener) learn(ofClient bool) {
	switch known := o.known.Load(); {
	case !ofClient && known != byServer:
		o.known.Store(byServer)
	case known == unknown:
		o.known.CompareAndSwap(unknown, byClient)
	}
}

// setQuickAck has a socket put its acknowledgements off (0), or not (1). Where it fails nothing is gained, and nothing lost.
func setQuickAck(fd, on int32) {
	_, _, _ = syscall.RawSyscall6(syscall.SYS_SETSOCKOPT, uintptr(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK,
		uintptr(unsafe.Pointer(&on)), unsafe.Sizeof(on), 0)
}
