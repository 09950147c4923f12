package listen

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// rebindInterval is the time between two attempts to bind an optional address that is in use.
const rebindInterval = time.Second

// UnboundError reports that an optional address could not be bound.
type UnboundError struct{ Err error }

// Error returns the text of the cause.
func (e *UnboundError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UnboundError) Unwrap() error { return e.Err }

// setUnbound records that binding the optional address spec failed with err. The socket has no descriptors.
func (s *Socket) setUnbound(spec *AddressSpec, err error) {
	s.bindErr = err
	if s.addr == nil {
		s.addr = net.UDPAddrFromAddrPort(spec.Addr)
		s.boundSpec = *spec
	}
}

// reportUnbound reports why an optional address could not be bound. If the address is in use, binding is retried
// periodically, since its owner may be a weir process that is draining. The caller holds s.mu.
func (s *SocketSet) reportUnbound(socket *Socket) {
	s.reportError(&UnboundError{socket.bindErr})
	if socket.rebindTimer == nil && errors.Is(socket.bindErr, syscall.EADDRINUSE) {
		socket.rebindTimer = time.AfterFunc(rebindInterval, func() { s.rebind(socket) })
	}
}

func (s *SocketSet) rebind(socket *Socket) {
	defer s.config.Tasks.Recover("listener rebinding")
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sockets[socket.specKey] != socket || len(socket.fds) > 0 {
		return
	}
	if !s.socketChangePending && !s.acceptStopped {
		socket.fds, _ = socket.openFDs(&socket.spec, 1, s.open) // the bind error is ignored, because reportUnbound has already reported it
	}
	if len(socket.fds) == 0 {
		socket.rebindTimer.Reset(rebindInterval)
	} else if err := s.activateSocket(socket, &socket.spec); err != nil {
		s.reportError(err)
	}
}
