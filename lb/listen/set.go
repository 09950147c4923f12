package listen

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/yield"
)

// Config holds the callbacks and settings of a [SocketSet].
type Config struct {
	// OnAccept receives each new connection, a *Conn, when its first bytes arrive or after about 100 ms. It must not
	// block or call methods of the SocketSet. It is called concurrently, once per connection.
	OnAccept func(net.Conn, *Socket)
	// ShedIdleConns, if set, closes idle connections when few descriptors are left, and reports whether there were any.
	ShedIdleConns func() bool
	// ServeUDP serves a UDP socket until the returned server is closed. The SocketSet still owns the file.
	ServeUDP func(*os.File, *Socket, *AddressSpec) (DatagramServer, error)
	// Bind creates a bound socket that is not listening, possibly through a privileged process; the default is the
	// function Bind. RemoveSocketFile removes a Unix socket file; the default is os.Remove.
	Bind             func(*AddressSpec) (*os.File, error)
	RemoveSocketFile func(path string) error
	// BlockNewConns blocks new connections to a listening socket, possibly through a privileged process; the default is
	// the function BlockNewConns.
	BlockNewConns func(socket *os.File, to netip.Addr) error
	// ReportError receives non-fatal errors: *OptionError, *AcceptError, *UnboundError, and *OpenError from a repeated
	// listen(2). It may be called concurrently.
	ReportError func(error)
	// Tasks supervises the goroutines. It may be nil.
	Tasks *task.Supervisor
	// Pacer holds back new connections under load. It may be nil.
	Pacer *yield.Pacer
	// Host is the machine. A simulated one replaces Bind, and has only stream sockets.
	Host host.Host
	// ReusePortSockets is the number of sockets opened for an address with reuseport; 0 means GOMAXPROCS.
	ReusePortSockets int
	// BindTries is how often an address that is in use is tried before Open fails; 0 means nginx's 5. BindRetryDelay is the time between
	// two tries; 0 means nginx's 500 ms.
	BindTries      int
	BindRetryDelay time.Duration
}

// DatagramServer serves a UDP socket.
type DatagramServer interface {
	io.Closer
	// Pause stops reading client datagrams, leaving them for another process or for Resume. Responses are still
	// forwarded.
	Pause() error
	Resume() error
}

// SocketSet holds the listening sockets of one balancer. It is safe for concurrent use.
type SocketSet struct {
	config                   Config
	reaper                   *fdReaper
	outgoingConnStubListener *listener // a stub listener through which outgoing connections share the fdReaper for batched closes
	// Holds connections until their first bytes arrive; nil until accepting starts, or if it could not be created.
	firstBytesWaiter     atomic.Pointer[firstBytesWaiter]
	numConnsAwaitingData atomic.Int64
	acceptFailure        acceptFailure
	numAccepted          atomic.Int64

	mu                     sync.Mutex
	sockets                map[string]*Socket     // active sockets by AddressSpec.Key
	inheritedFDs           map[string][]*listenFD // descriptors from the old process that no address has claimed yet
	socketChangePending    bool                   // a SocketSetChange is neither committed nor aborted
	acceptStopped          bool
	sharedWithOtherProcess bool // another weir process also uses the Unix socket files (binary upgrade)
	closed                 bool

	newConnsBlocked bool // Drain is blocking new connections
	listenDelayed   bool // configured sockets do not listen yet; see DelayListen
	// The old process of a binary upgrade still accepts, so even ExemptFromListenDelay sockets wait for StartListening.
	takingOverFromOldProcess bool
	socketsAwaitingListen    map[*Socket]AddressSpec // sockets that will listen once StartListening is called

	tempReusePortSockets []boundSocket // sockets with SO_REUSEPORT set temporarily, while a port moves between a wildcard and a specific address
	// Wildcard sockets to be closed because specific addresses replace them, with the time at which the replacements
	// began to listen.
	retiringSockets map[*Socket]time.Time
}

// New returns an empty set.
func New(config Config) *SocketSet {
	config.ReusePortSockets = cmp.Or(config.ReusePortSockets, runtime.GOMAXPROCS(0))
	config.BindTries = cmp.Or(config.BindTries, 5)
	config.BindRetryDelay = cmp.Or(config.BindRetryDelay, 500*time.Millisecond)
	if config.Bind == nil {
		config.Bind = Bind
	}
	if config.BlockNewConns == nil {
		config.BlockNewConns = BlockNewConns
	}
	if config.RemoveSocketFile == nil {
		config.RemoveSocketFile = os.Remove
	}
	r := newFDReaper()
	return &SocketSet{
		config:                   config,
		sockets:                  make(map[string]*Socket),
		socketsAwaitingListen:    make(map[*Socket]AddressSpec),
		reaper:                   r,
		outgoingConnStubListener: &listener{reaper: r},
	}
}

func (s *SocketSet) open(spec *AddressSpec) (boundSocket, error) {
	if s.config.Host.IsSimulated() {
		return bindSimulated(s.config.Host, spec)
	}
	file, err := s.config.Bind(spec)
	if err != nil {
		return nil, err
	}
	if spec.UDP {
		return newUDPSocket(file)
	}
	l, err := newListener(file, s.reaper)
	if err != nil {
		return nil, errors.Join(err, removeFile(spec.UnixPath, s.config.RemoveSocketFile))
	}
	return l, nil
}

// DelayListen keeps the sockets of later changes from listening until [SocketSet.StartListening], except for specs with
// ExemptFromListenDelay. Connections are refused although the configuration is active. Inherited sockets already
// listen, but nothing is accepted on them.
func (s *SocketSet) DelayListen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listenDelayed = !s.closed
}

func (s *SocketSet) isListenDelayedFor(spec *AddressSpec) bool {
	return s.listenDelayed && (s.takingOverFromOldProcess || !spec.ExemptFromListenDelay)
}

// QueueConnections makes the sockets that DelayListen has kept closed listen without accepting. StartListening must follow.
func (s *SocketSet) QueueConnections() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for socket, spec := range s.socketsAwaitingListen {
		queueConnections(socket.fds, &spec)
	}
}

func queueConnections(fds []*listenFD, spec *AddressSpec) {
	for _, l := range fds {
		_ = l.ln.listen(spec, func(error) {}) // activateSocket repeats this call and reports its errors
	}
}

// StartListening ends DelayListen. The error lists the sockets that cannot listen.
func (s *SocketSet) StartListening() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listenDelayed = false
	s.takingOverFromOldProcess = false
	var errs []error
	for socket, spec := range s.socketsAwaitingListen {
		errs = append(errs, s.activateSocket(socket, &spec))
	}
	clear(s.socketsAwaitingListen)
	return errors.Join(append(errs, s.closeReplacedWildcards())...)
}

// activateSocket applies a socket's current options, listens and starts accepting.
func (s *SocketSet) activateSocket(socket *Socket, spec *AddressSpec) error {
	delete(s.socketsAwaitingListen, socket)
	socket.spec = *spec
	if len(socket.fds) == 0 {
		s.reportUnbound(socket)
		return nil
	}
	// With TCP_DEFER_ACCEPT the kernel has already waited for data.
	socket.dispatchWithoutData.Store(spec.DispatchWithoutData || spec.Options.DeferAcceptTimeout > 0)
	for _, l := range socket.fds {
		if err := l.ln.listen(spec, s.reportError); err != nil {
			return err
		}
	}
	if !s.acceptStopped {
		s.startAccepting(socket)
	}
	return nil
}

// errStillCouldNotBind is the last line of a failed Open, in nginx's wording.
var errStillCouldNotBind = errors.New("still could not bind()")

// Open binds the addresses that are not open yet and returns a change to commit or abort. If an address cannot be
// bound, Open closes everything it opened and returns an error with one line per failed address, in nginx's wording. An
// address in use is retried for about two seconds, since its owner may be exiting.
func (s *SocketSet) Open(specs []AddressSpec) (*SocketSetChange, error) {
	bindings, err := planBindings(specs)
	if err != nil {
		return nil, err
	}
	c := &SocketSetChange{
		set:                 s,
		bindings:            bindings,
		specsBySocket:       make(map[*Socket]AddressSpec),
		newFDs:              make(map[*Socket][]*listenFD),
		overlappingSpecKeys: map[string]bool{},
	}
	if err := s.markSocketChangePending(); err != nil {
		return nil, err
	}
	if err := c.resolveOverlaps(specs); err != nil {
		return nil, errors.Join(err, c.Abort())
	}
	for try := 1; ; try++ {
		err = c.openAll(specs)
		if err == nil {
			return c, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
		if try >= s.config.BindTries {
			err = errors.Join(err, errStillCouldNotBind)
			break
		}
		time.Sleep(s.config.BindRetryDelay)
	}
	return nil, errors.Join(err, c.Abort())
}

// markSocketChangePending records that a SocketSetChange has started. It fails if an earlier one is neither committed nor aborted.
func (s *SocketSet) markSocketChangePending() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return net.ErrClosed
	case s.socketChangePending:
		return errors.New("another change to the listening sockets is in progress")
	}
	s.socketChangePending = true
	return nil
}

// TestBind checks that the addresses can be bound, and leaves nothing open. An address in use is not an error, since the
// test usually runs alongside a running process.
func (s *SocketSet) TestBind(specs []AddressSpec) error {
	bindings, err := planBindings(specs)
	if err != nil {
		return err
	}
	var errs []error
	for _, b := range bindings {
		spec := b.boundSpec(specs)
		file, err := s.bindForTest(spec)
		switch {
		case err == nil:
			errs = append(errs, removeFile(spec.UnixPath, os.Remove), file.Close())
		case errors.Is(err, syscall.EADDRINUSE):
		case spec.BindFailureIsNonFatal:
			s.reportError(&UnboundError{err})
		default:
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (s *SocketSet) bindForTest(spec *AddressSpec) (io.Closer, error) {
	if s.config.Host.IsSimulated() {
		return bindSimulated(s.config.Host, spec)
	}
	return bindIfUnused(spec)
}

// Sockets returns the active sockets in no particular order.
func (s *SocketSet) Sockets() []*Socket {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.sockets))
}

// PauseAccepting suspends accepting and waits for running OnAccept callbacks. The sockets stay open, so the kernel
// keeps queueing connections and datagrams for another process or for [SocketSet.ResumeAccepting]. UDP responses are
// still forwarded.
func (s *SocketSet) PauseAccepting() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acceptStopped = true
	var errs []error
	for _, socket := range s.sockets {
		for _, l := range socket.fds {
			if p, ok := l.ln.(*udpSocket); ok {
				errs = append(errs, p.pause())
			} else {
				errs = append(errs, l.stopAccepting())
			}
		}
	}
	s.dispatchConnsAwaitingData()
	return errors.Join(errs...)
}

// dispatchConnsAwaitingData dispatches the connections that are still waiting for their first bytes.
func (s *SocketSet) dispatchConnsAwaitingData() {
	if d := s.firstBytesWaiter.Load(); d != nil {
		d.flush()
	}
}

// ResumeAccepting restarts accepting after [SocketSet.PauseAccepting].
func (s *SocketSet) ResumeAccepting() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acceptStopped = false
	for _, socket := range s.sockets {
		if _, pending := s.socketsAwaitingListen[socket]; !pending {
			s.startAccepting(socket)
		}
	}
}

// Close closes all sockets and removes their Unix socket files, unless they were exported to a new process. Accepted
// connections stay open.
func (s *SocketSet) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	errs := []error{s.closeUnusedInheritedFDs(), s.reaper.stop()}
	for key, socket := range s.sockets {
		errs = append(errs, s.closeSocket(socket))
		delete(s.sockets, key)
	}
	if d := s.firstBytesWaiter.Load(); d != nil {
		errs = append(errs, d.close())
	}
	return errors.Join(errs...)
}

// closeSocket closes a socket and removes its file, unless another process uses it.
func (s *SocketSet) closeSocket(socket *Socket) error {
	delete(s.socketsAwaitingListen, socket)
	if s.sharedWithOtherProcess || socket.socketActivated {
		return closeFDs(socket.fds)
	}
	return errors.Join(removeFile(socket.unixPath, s.config.RemoveSocketFile), closeFDs(socket.fds))
}

func (s *SocketSet) startAccepting(socket *Socket) {
	if s.firstBytesWaiter.Load() == nil && !s.config.Host.IsSimulated() {
		d, err := newFirstBytesWaiter(s.config.Tasks, s.config.OnAccept, &s.numConnsAwaitingData)
		if err != nil {
			s.reportError(err) // without a firstBytesWaiter, connections are dispatched without waiting for their first bytes
		}
		s.firstBytesWaiter.Store(d)
	}
	for _, l := range socket.fds {
		if l.acceptLoopDone != nil {
			continue // the accept goroutine is already running
		}
		a := &acceptor{
			socket: socket, handleConn: s.dispatchConn, reportError: s.reportError, failure: &s.acceptFailure,
			fdHeadroom: fdHeadroom{shedIdle: s.shedIdle, reaper: s.reaper},
			pacer:      s.config.Pacer,
		}
		switch ln := l.ln.(type) {
		case *simulatedListener:
			accept := func() error { return ln.accept(socket, s.config.OnAccept) }
			l.run(s.config.Tasks, func(stop <-chan struct{}) { a.repeat(stop, accept) })
		case *udpSocket:
			ln.run(socket, s.config.ServeUDP, s.reportError)
		case *listener:
			if err := ln.setNonblock(); err != nil { // a blocking accept could stall the whole process
				s.reportError(&OptionError{Option: "O_NONBLOCK", Address: socket.Name(), Err: err})
				continue
			}
			a.accept = ln.accept
			l.run(s.config.Tasks, a.run)
		}
	}
}

// dispatchConn passes a new connection to Config.OnAccept. It first waits for the client's first bytes, unless the
// socket disables that.
func (s *SocketSet) dispatchConn(c *Conn, socket *Socket) {
	s.numAccepted.Add(1)
	if d := s.firstBytesWaiter.Load(); d != nil && !socket.dispatchWithoutData.Load() {
		d.dispatchOrDefer(c, socket)
	} else {
		s.config.OnAccept(c, socket)
	}
}

// shedIdle closes idle connections to free descriptors. It first dispatches the connections that are waiting for their
// first bytes, so that they can be closed too.
func (s *SocketSet) shedIdle() bool {
	anyDeferred := s.numConnsAwaitingData.Load() > 0
	if anyDeferred {
		s.firstBytesWaiter.Load().flush()
	}
	return (s.config.ShedIdleConns != nil && s.config.ShedIdleConns()) || anyDeferred
}

// NumConnsAwaitingData returns the number of accepted connections waiting for their first bytes.
func (s *SocketSet) NumConnsAwaitingData() int64 { return s.numConnsAwaitingData.Load() }

func (s *SocketSet) reportError(err error) {
	if s.config.ReportError != nil {
		s.config.ReportError(err)
	}
}

// fdCount returns how many listening sockets an address needs: several with reuseport, otherwise one.
func (s *SocketSet) fdCount(spec *AddressSpec) int {
	if spec.Options.ReusePort && spec.UnixPath == "" && !s.config.Host.IsSimulated() {
		return s.config.ReusePortSockets
	}
	return 1
}
