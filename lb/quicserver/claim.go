package quicserver

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/listen"
)

// socketState records which process reads a UDP socket that old and new processes share. Server.mu guards it.
type socketState struct {
	listener             *listen.Socket
	closing              bool           // the socket refuses new connections and serves only existing ones
	otherReaderProcesses []*processLink // the processes that read the socket instead of this one
	stopReader           func()         // stops the socket's read loop; nil while this process does not read the socket
}

// takeOverSocketReading makes this process, rather than another weir process that shares the UDP socket k, the one that reads
// it. The caller holds s.mu.
func (s *Server) takeOverSocketReading(k *socket) error {
	k.otherReaderProcesses = nil
	s.sendToLinkedProcesses(messageClaimSocket, k.id)
	return k.startReading()
}

// setReadByOtherProcess records whether the old or new weir process linked through by has claimed the UDP socket k.
// This process reads k only while no other process claims it. The caller holds Server.mu.
func (k *socket) setReadByOtherProcess(by *processLink, claimed bool) {
	k.otherReaderProcesses = slices.DeleteFunc(k.otherReaderProcesses, func(l *processLink) bool { return l == by })
	if claimed {
		k.otherReaderProcesses = append(k.otherReaderProcesses, by)
	}
	if len(k.otherReaderProcesses) > 0 {
		k.stopReading()
	} else if err := k.startReading(); err != nil {
		k.server.options.Log.Logf(errorlog.Alert, 0, "cannot read QUIC packets on %s: %v", k.addr, err)
	}
}

func (k *socket) startReading() error {
	if k.stopReader != nil {
		return nil
	}
	poller, err := k.newPoller()
	if err != nil {
		return err
	}
	raw, err := poller.SyscallConn()
	if err != nil {
		return errors.Join(err, poller.Close())
	}
	stopped := new(atomic.Bool)
	k.stopReader = func() {
		stopped.Store(true)
		go func() { _ = poller.Close() }() // in the background, because Close waits for readLoop, which may need Server.mu
	}
	go k.server.options.Tasks.Loop(nil, "QUIC listener", func() { k.readLoop(raw, stopped) })
	return nil
}

func (k *socket) stopReading() {
	if k.stopReader != nil {
		k.stopReader()
		k.stopReader = nil
	}
}

// refusesNewConns reports whether the socket is closing and so refuses new connections. It returns false while another
// weir process reads the socket (binary upgrade), because that process relays only packets of handshakes that began
// here, and those may complete.
func (k *socket) refusesNewConns() bool {
	k.server.mu.RLock()
	defer k.server.mu.RUnlock()
	return k.closing && len(k.otherReaderProcesses) == 0
}

// Pause does nothing: in a binary upgrade, this process must keep reading the socket for its existing connections until
// the new process takes over.
func (k *socket) Pause() error { return nil }

// Resume makes this process the socket's reader again after a failed binary upgrade.
func (k *socket) Resume() error {
	k.server.mu.Lock()
	defer k.server.mu.Unlock()
	if k.server.sockets[k.id] != k {
		return nil
	}
	return k.server.takeOverSocketReading(k)
}

// Close makes the socket refuse new QUIC connections. The socket itself is closed once its existing connections have
// ended.
func (k *socket) Close() error {
	s := k.server
	s.mu.Lock()
	k.closing = true
	s.mu.Unlock()
	s.closeEndpointsAndSockets(func(*endpoint) bool { return false }, s.isSocketClosedAndUnused)
	return nil
}
