package quicserver

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/listen"
)

// Options connects a Server to the application protocol (HTTP/3).
type Options struct {
	Log       *errorlog.Logger
	Tasks     *task.Supervisor // may be nil
	TLSConfig *tls.Config
	// Settings returns the settings for new connections to a local address. The zero value refuses them.
	Settings func(socket *listen.Socket, local netip.AddrPort) Settings
	// HasCapacity reports whether there is memory for another connection. If not, its first packets are dropped. The client
	// repeats them, as with a full TCP backlog. useReserve is set for a client with few connections, so that one with many
	// cannot lock it out.
	HasCapacity func(useReserve bool) bool
	// ConnContext returns the context of a new connection.
	ConnContext func(context.Context, *listen.Socket) context.Context
	// Accept receives each connection, usually before its handshake is complete. It must not block.
	Accept func(*quic.Conn)
}

// Server serves the QUIC sockets of one balancer. Without sockets it uses no resources. It is safe for concurrent use.
type Server struct {
	options             Options
	id                  processID
	hostID              func() string
	handshakes          handshakeLimiter
	clients             clientCounter
	processLiveness     processLivenessChecker
	smallBufferWarnOnce sync.Once // ensures that the warning about small socket buffers is logged only once

	mu             sync.RWMutex
	sockets        map[socketID]*socket
	endpoints      map[endpointID]*endpoint
	endpointsByKey map[endpointKey]*endpoint
	lastEndpointID endpointID
	relayListener  *net.UnixListener // accepts packet relay links from newer weir processes; nil until the first socket is served
	processLinks   map[processID]*processLink
	ownSecret      Secret   // this process's random secret, inherited by the new process in a binary upgrade
	clusterSecrets []Secret // secrets shared by all nodes; new connections use the first
	blockedIPs     []netip.Addr
	closed         bool
}

// New returns a server without sockets.
func New(o Options) *Server {
	s := &Server{
		options: o, sockets: map[socketID]*socket{}, endpoints: map[endpointID]*endpoint{}, endpointsByKey: map[endpointKey]*endpoint{},
		processLinks: map[processID]*processLink{}, hostID: sync.OnceValue(readHostID),
	}
	rand.Read(s.id[:]) // crypto/rand.Read never fails
	rand.Read(s.ownSecret[:])
	return s
}

// SetClusterSecrets sets the secrets, shared by all nodes, for address validation tokens and stateless resets on
// addresses without a Settings.HostKey. New connections use the first.
func (s *Server) SetClusterSecrets(secrets []Secret) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterSecrets = slices.Clone(secrets)
}

// BlockIPs drops packets that would open a QUIC connection to one of the local addresses addrs, which are about to move
// to another host. Clients retransmit those packets. Each call replaces the previous list.
func (s *Server) BlockIPs(addrs []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blockedIPs = addrs
}

// Serve starts accepting QUIC connections on a UDP socket; it is the listen.Config.ServeUDP callback. Closing the
// returned server refuses new connections, but the socket stays open for existing ones.
func (s *Server) Serve(file *os.File, listener *listen.Socket, options *listen.SocketOptions) (listen.DatagramServer, error) {
	id, err := identifySocket(file)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, net.ErrClosed
	}
	if err := s.listenForProcessLinks(); err != nil {
		return nil, err
	}
	k := s.sockets[id]
	if k == nil {
		k, err = newSocket(s, file, id, listener.Addr().(*net.UDPAddr).AddrPort())
		if err != nil {
			return nil, err
		}
		s.sockets[id] = k
	}
	if warning := k.growBuffers(options.RcvBuf, options.SndBuf); warning != "" {
		s.smallBufferWarnOnce.Do(func() { s.options.Log.Log(errorlog.Warn, 0, warning) })
	}
	k.listener = listener
	k.closing = false
	return k, s.takeOverSocketReading(k)
}

// DupBoundSocket returns a duplicate descriptor of a socket that no longer accepts connections but is still bound to
// addr, or nil if there is none. Such a socket stays bound until its last QUIC connection ends.
func (s *Server) DupBoundSocket(addr netip.AddrPort) (*os.File, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, k := range s.sockets {
		if k.closing && k.addr == addr {
			fd, err := dupFD(k.fd)
			if err != nil {
				return nil, err
			}
			return os.NewFile(uintptr(fd), "listener"), nil
		}
	}
	return nil, nil
}

// CloseConnsOnSocket ends the connections that remain on a socket, so that it can serve another protocol.
func (s *Server) CloseConnsOnSocket(file *os.File) error {
	id, err := identifySocket(file)
	if err != nil {
		return err
	}
	s.closeEndpointsAndSockets(func(*endpoint) bool { return false }, func(k *socket) bool { return k.id == id })
	return withFD(file, func(fd int) error { setReceiveECN(fd, false); return nil })
}

// Tick releases unused endpoints and sockets. Call it about once a second.
func (s *Server) Tick(now time.Time) {
	s.closeEndpointsAndSockets(func(e *endpoint) bool { return e.isUnused(now) }, s.isSocketClosedAndUnused)
}

// isSocketClosedAndUnused reports whether a socket has been closed and has no connections left. The caller holds s.mu.
func (s *Server) isSocketClosedAndUnused(k *socket) bool {
	if !k.closing {
		return false
	}
	for _, e := range s.endpoints {
		if e.key.socket == k && e.numConns.Load() > 0 {
			return false
		}
	}
	return true
}

// closeEndpointsAndSockets closes the selected endpoints, and the selected sockets with all their endpoints.
func (s *Server) closeEndpointsAndSockets(selectEndpoint func(*endpoint) bool, selectSocket func(*socket) bool) {
	endpoints, sockets := s.removeEndpointsAndSockets(selectEndpoint, selectSocket)
	for _, e := range endpoints { // without s.mu: closing an endpoint waits for callbacks that take it
		_ = e.transport.Close() // cannot fail, because the transport does not own the socket
	}
	for _, k := range sockets {
		k.closeFD()
	}
}

func (s *Server) removeEndpointsAndSockets(
	selectEndpoint func(*endpoint) bool, selectSocket func(*socket) bool,
) (endpoints []*endpoint, sockets []*socket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, k := range s.sockets {
		if selectSocket(k) {
			sockets = append(sockets, k)
			delete(s.sockets, id)
			k.stopReading()
			s.sendToLinkedProcesses(messageReleaseSocket, id)
		}
	}
	for id, e := range s.endpoints {
		if slices.Contains(sockets, e.key.socket) || selectEndpoint(e) {
			endpoints = append(endpoints, e)
			delete(s.endpoints, id)
			delete(s.endpointsByKey, e.key)
		}
	}
	return endpoints, sockets
}

// Close closes all sockets. The clients of remaining connections are not notified.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.closeEndpointsAndSockets(func(*endpoint) bool { return true }, func(*socket) bool { return true })
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	if s.relayListener != nil {
		errs = append(errs, s.relayListener.Close())
	}
	for id, l := range s.processLinks {
		errs = append(errs, l.conn.Close())
		delete(s.processLinks, id)
	}
	return errors.Join(errs...)
}

// route passes a packet read from k to the endpoint or linked process that owns its connection. It reports whether
// ownership of p was transferred.
func (s *Server) route(k *socket, p *packet) (kept bool) {
	id, issued := parseConnID(p.payload())
	var e *endpoint
	var l *processLink
	if issued {
		s.mu.RLock()
		if id.process() == s.id {
			e = s.endpoints[id.endpoint()]
		} else {
			l = s.processLinks[id.process()]
		}
		s.mu.RUnlock()
	}
	switch {
	case l != nil:
		l.forward(p)
	case e != nil:
	case p.hasLongHeader():
		e = s.endpointForNewConn(k, p)
	case issued:
		s.maybeSendStatelessReset(k, p, id)
	}
	return e != nil && e.enqueue(p)
}

// settingsFor returns the settings for a packet's local address, and the secrets that connections to it may have used,
// the current one first.
func (s *Server) settingsFor(k *socket, p *packet) (*listen.Socket, Settings, []Secret) {
	s.mu.RLock()
	listener := k.listener
	secrets := s.clusterSecrets
	if len(secrets) == 0 {
		secrets = []Secret{s.ownSecret}
	}
	s.mu.RUnlock()
	settings := s.options.Settings(listener, netip.AddrPortFrom(p.local, k.addr.Port()))
	if settings.HostKey != (Secret{}) {
		secrets = []Secret{settings.HostKey}
	}
	return listener, settings, secrets
}

// endpointForNewConn returns the endpoint for a packet that may start a connection, or nil to drop the packet.
func (s *Server) endpointForNewConn(k *socket, p *packet) *endpoint {
	if !s.options.HasCapacity(s.clients.mayUseReserve(p.remote.Addr())) {
		return nil
	}
	listener, settings, secrets := s.settingsFor(k, p)
	key := endpointKey{socket: k, listener: listener, settings: settings, secret: secrets[0]}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sockets[k.id] != k || slices.Contains(s.blockedIPs, p.local) {
		return nil
	}
	e := s.endpointsByKey[key]
	if e == nil {
		if len(s.endpoints) == maxEndpoints {
			return nil
		}
		for s.lastEndpointID++; s.endpoints[s.lastEndpointID] != nil; {
			s.lastEndpointID++
		}
		var err error
		e, err = newEndpoint(s, s.lastEndpointID, key)
		if err != nil {
			s.options.Log.Logf(errorlog.Alert, 0, "cannot accept QUIC connections on %s: %v", k.addr, err)
			return nil
		}
		s.endpoints[s.lastEndpointID] = e
		s.endpointsByKey[key] = e
	}
	e.lastUsed = time.Now()
	return e
}
