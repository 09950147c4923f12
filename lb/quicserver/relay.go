package quicserver

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/errorlog"
)

// To relay QUIC packets during a binary upgrade, each process listens on an abstract Unix socket named after its ID,
// and a new process connects to all older ones. Any local user can reach such a socket, so both processes first prove
// that they know the secret handed over in the upgrade.

const (
	relayNetwork       = "unixpacket"
	processLinkTimeout = 5 * time.Second
	acceptRetryWait    = 100 * time.Millisecond
)

// Kinds of relay message, given by a message's first byte. Old and new processes may be different weir versions, so
// unknown kinds are skipped.
const (
	messageHello         = 'h' // payload: the sender's processID and proof that it knows SavedState.Secret
	messageClaimSocket   = 'c' // payload: the socketID of a socket that the sender reads from now on
	messageReleaseSocket = 'r' // payload: the socketID of a socket that the sender has closed
	messagePacket        = 'p' // payload: the client's sockaddr, the local IP address, the TOS byte and the QUIC packet
)

const (
	helloLen        = 1 + len(processID{}) + len(Secret{})
	packetHeaderLen = 1 + len(sockaddr{}) + net.IPv6len + 1
)

func relayAddr(id processID) *net.UnixAddr {
	return &net.UnixAddr{Net: relayNetwork, Name: fmt.Sprintf("@weir-quic-%x", id)}
}

// processLink is a Unix socket connection to an old or new weir process that shares this node's UDP sockets. QUIC packets are
// relayed over it.
type processLink struct {
	remoteProcess processID
	conn          *net.UnixConn
	raw           syscall.RawConn
}

// SavedState is what the new process in a binary upgrade needs to share the QUIC sockets with the old processes.
type SavedState struct {
	Secret    Secret
	Processes [][4]byte
}

// Save returns the QUIC relay state to hand to the new process in a binary upgrade.
func (s *Server) Save() SavedState {
	s.mu.RLock()
	defer s.mu.RUnlock()
	saved := SavedState{Secret: s.ownSecret}
	for id := range s.processLinks {
		saved.Processes = append(saved.Processes, id)
	}
	if s.relayListener != nil {
		saved.Processes = append(saved.Processes, s.id)
	}
	return saved
}

// Load connects to the old processes of a binary upgrade, to relay QUIC packets. Call it before Serve.
func (s *Server) Load(saved SavedState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ownSecret = saved.Secret
	for _, id := range saved.Processes {
		if id == s.id || s.processLinks[id] != nil {
			continue
		}
		conn, err := net.DialUnix(relayNetwork, nil, relayAddr(id))
		if err != nil {
			if !errors.Is(err, syscall.ECONNREFUSED) { // ECONNREFUSED only means that the old process has exited
				s.options.Log.Logf(errorlog.Alert, 0, "upgrade: cannot relay QUIC packets to an old process: %v", err)
			}
			continue
		}
		l := s.addProcessLink(id, conn, "dial")
		go func() {
			defer s.options.Tasks.Recover(relayTaskName)
			defer s.removeProcessLink(l)
			if peer, ok := s.readHello(conn, "accept"); ok && peer == l.remoteProcess {
				s.readProcessLink(l)
			}
		}()
	}
}

// listenForProcessLinks opens the Unix socket on which newer weir processes connect to relay QUIC packets. The caller holds
// s.mu.
func (s *Server) listenForProcessLinks() error {
	if s.relayListener != nil {
		return nil
	}
	ln, err := net.ListenUnix(relayNetwork, relayAddr(s.id))
	if err != nil {
		return err
	}
	s.relayListener = ln
	go s.options.Tasks.Loop(nil, relayTaskName, func() {
		for {
			switch conn, err := ln.AcceptUnix(); {
			case err == nil:
				go s.acceptProcessLink(conn)
			case errors.Is(err, net.ErrClosed):
				return
			default: // probably out of file descriptors, so retry after a pause
				time.Sleep(acceptRetryWait)
			}
		}
	})
	return nil
}

const relayTaskName = "QUIC relay between processes"

func (s *Server) acceptProcessLink(conn *net.UnixConn) {
	defer s.options.Tasks.Recover(relayTaskName)
	peer, ok := s.readHello(conn, "dial")
	s.mu.Lock()
	if !ok || s.closed {
		s.mu.Unlock()
		_ = conn.Close() // nothing was written, so a Close error does not matter
		return
	}
	l := s.addProcessLink(peer, conn, "accept")
	s.mu.Unlock()
	s.readProcessLink(l)
	s.removeProcessLink(l)
}

// helloMessage returns the first message on a processLink, which authenticates the sender. The caller holds s.mu.
func (s *Server) helloMessage(role string, from, to processID) []byte {
	proof := deriveSecret(s.ownSecret, fmt.Sprintf("weir quic link: %s from %x to %x", role, from, to))
	return slices.Concat([]byte{messageHello}, from[:], proof[:])
}

// readHello returns the ID of the process at the other end of conn, if it proves that it knows the secret handed over
// in the binary upgrade.
func (s *Server) readHello(conn *net.UnixConn, role string) (peer processID, ok bool) {
	var b [helloLen]byte
	_ = conn.SetReadDeadline(time.Now().Add(processLinkTimeout)) // if this fails, the following Read fails too
	n, err := conn.Read(b[:])
	_ = conn.SetReadDeadline(time.Time{})
	peer = processID(b[1:])
	s.mu.RLock()
	defer s.mu.RUnlock()
	return peer, err == nil && hmac.Equal(b[:n], s.helloMessage(role, peer, s.id))
}

// addProcessLink registers conn as the link to the weir process with ID peer, sends the authenticating hello message, and
// starts relaying QUIC packets over it. The caller holds s.mu.
func (s *Server) addProcessLink(peer processID, conn *net.UnixConn, role string) *processLink {
	l := &processLink{remoteProcess: peer, conn: conn}
	l.raw, _ = conn.SyscallConn()              // cannot fail, because conn is open
	_ = conn.SetWriteBuffer(defaultBufferSize) // the error is ignored: a smaller buffer works too
	l.send(s.helloMessage(role, s.id, peer))
	s.processLinks[peer] = l
	return l
}

// removeProcessLink drops the link to a process that has exited, and no longer treats that process as the reader of any shared
// UDP socket.
func (s *Server) removeProcessLink(l *processLink) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = l.conn.Close() // the other process is gone, so the error does not matter
	maps.DeleteFunc(s.processLinks, func(_ processID, other *processLink) bool { return other == l })
	for _, k := range s.sockets {
		k.setReadByOtherProcess(l, false)
	}
}

// sendToLinkedProcesses sends a message about a socket to all linked old and new weir processes. The caller holds s.mu.
func (s *Server) sendToLinkedProcesses(kind byte, id socketID) {
	for _, l := range s.processLinks {
		l.send(binary.BigEndian.AppendUint64([]byte{kind}, uint64(id)))
	}
}

// send sends the linked weir process a control message, which, unlike a relayed packet, must not be dropped. If that
// process is slow, the write continues in the background.
func (l *processLink) send(message []byte) {
	if !l.trySend(message) {
		go func() { _, _ = l.conn.Write(message) }() // write errors are ignored, because readProcessLink detects a broken link
	}
}

func (l *processLink) trySend(message []byte) (sent bool) {
	_ = l.raw.Control(func(fd uintptr) { // the error is ignored: if the link is closed, sent stays false
		sent = unix.Send(int(fd), message, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) == nil
	})
	return sent
}

// forward relays a QUIC packet to the linked process, or drops it if that process is too slow.
func (l *processLink) forward(p *packet) {
	var buf [packetHeaderLen + maxPacketSize]byte
	l.trySend(appendPacketMessage(buf[:0], p))
}

func appendPacketMessage(b []byte, p *packet) []byte {
	var remote sockaddr
	remote.set(p.remote, false)
	local := p.local.As16()
	b = append(append(append(b, messagePacket), remote[:]...), local[:]...)
	return append(append(b, p.tos), p.payload()...)
}

// parsePacketMessage decodes the relayed packet in b into p. It returns false if b is too short.
func parsePacketMessage(b []byte, p *packet) bool {
	if len(b) < packetHeaderLen {
		return false
	}
	p.remote = (*sockaddr)(b[1:]).addrPort()
	p.local = netip.AddrFrom16([16]byte(b[1+len(sockaddr{}):])).Unmap()
	p.tos = b[packetHeaderLen-1]
	p.size = copy(p.data[:], b[packetHeaderLen:])
	return true
}

// readProcessLink handles the other process's messages until it closes the link.
func (s *Server) readProcessLink(l *processLink) {
	buf := make([]byte, packetHeaderLen+maxPacketSize)
	for {
		n, err := l.conn.Read(buf)
		if err != nil {
			return
		}
		switch kind := buf[0]; {
		case kind == messagePacket:
			s.receiveRelayed(buf[:n])
		case (kind == messageClaimSocket || kind == messageReleaseSocket) && n >= 1+8:
			s.recordClaim(l, socketID(binary.BigEndian.Uint64(buf[1:])), kind == messageClaimSocket)
		}
	}
}

// recordClaim records that the process behind l has claimed or released a socket.
func (s *Server) recordClaim(l *processLink, id socketID, claimed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k := s.sockets[id]; k != nil {
		k.setReadByOtherProcess(l, claimed)
	}
}

// receiveRelayed passes a QUIC packet relayed by another weir process to the local endpoint that owns its connection.
func (s *Server) receiveRelayed(message []byte) {
	p := newPacket()
	var e *endpoint
	if parsePacketMessage(message, p) {
		if id, ok := parseConnID(p.payload()); ok && id.process() == s.id {
			s.mu.RLock()
			e = s.endpoints[id.endpoint()]
			s.mu.RUnlock()
		}
	}
	if e == nil || !e.enqueue(p) {
		packetPool.Put(p)
	}
}
