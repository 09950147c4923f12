package listen

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Config holds the callbacks and settings of a [Set].
type Config struct {
	// Accept receives each new connection, a *Conn, when its first bytes arrive or after about 100 ms. It must not
	// block or call methods of the Set. It is called concurrently, once per connection.
	Accept func(net.Conn, *Socket)
	// ShedIdle, if set, closes idle connections when few descriptors are left, and reports whether there were any.
	ShedIdle func() bool
	// ServeUDP serves a UDP socket until the returned server is closed. The Set still owns the file.
	ServeUDP func(*os.File, *Socket) (DatagramServer, error)
	// Bind creates a bound socket that is not listening, possibly through a privileged process; the default is the
	// function Bind. Remove removes a Unix socket file; the default is os.Remove.
	Bind   func(*Spec) (*os.File, error)
	Remove func(path string) error
	// BlockNewConns blocks new connections to a listening socket, possibly through a privileged process; the default is
	// the function BlockNewConns.
	BlockNewConns func(socket *os.File, to netip.Addr) error
	// Report receives non-fatal errors: *OptionError, *AcceptError, and *OpenError from a repeated listen(2). It may be
	// called concurrently.
	Report func(error)
	// ReusePortSockets is the number of sockets opened for an address with reuseport; 0 means GOMAXPROCS.
	ReusePortSockets int
	// BindTries is how often an address that is in use is tried before Open fails; 0 means nginx's 5. BindPause is the time between
	// two tries; 0 means nginx's 500 ms.
	BindTries int
	BindPause time.Duration
}

// DatagramServer serves a UDP socket.
type DatagramServer interface {
	io.Closer
	// Pause stops reading client datagrams, leaving them for another process or for Resume. Responses are still
	// forwarded.
	Pause() error
	Resume() error
}

// Set holds the listening sockets of one balancer. It is safe for concurrent use.
type Set struct {
	config   Config
	reaper   *reaper
	deferral atomic.Pointer[deferral] // nil until accepting starts, or if it could not be created
	deferred atomic.Int64
	accepted atomic.Int64 // total connections

	mu        sync.Mutex
	sockets   map[string]*Socket     // active sockets by key
	inherited map[string][]*listenFD // from the old process, not claimed yet
	pending   bool                   // a Change is neither committed nor aborted
	stopped   bool                   // accepting is suspended
	exported  bool                   // another process uses the Unix socket files
	closed    bool

	blocked    bool             // Drain is blocking new connections
	delayed    bool             // active sockets do not listen yet
	takingOver bool             // not even Early ones; see [Set.BeginTakeover]
	waiting    map[*Socket]Spec // sockets that listen once the delay ends

	tempReusePort []descriptor          // have SO_REUSEPORT until the change is complete; see overlap.go
	retiring      map[*Socket]time.Time // replaced wildcards, and when their replacements began to listen
}

// New returns an empty set.
func New(config Config) *Set {
	if config.ReusePortSockets == 0 {
		config.ReusePortSockets = runtime.GOMAXPROCS(0)
	}
	if config.BindTries == 0 {
		config.BindTries = 5
	}
	if config.BindPause == 0 {
		config.BindPause = 500 * time.Millisecond
	}
	if config.Bind == nil {
		config.Bind = Bind
	}
	if config.BlockNewConns == nil {
		config.BlockNewConns = BlockNewConns
	}
	if config.Remove == nil {
		config.Remove = os.Remove
	}
	return &Set{config: config, sockets: make(map[string]*Socket), waiting: make(map[*Socket]Spec), reaper: newReaper()}
}

// open creates one descriptor for a spec.
func (s *Set) open(spec *Spec) (descriptor, error) {
	file, err := s.config.Bind(spec)
	if err != nil {
		return nil, err
	}
	if spec.UDP {
		return newUDPSocket(file)
	}
	l, err := newListener(file, s.reaper)
	if err != nil {
		return nil, errors.Join(err, removeFile(spec.Path, s.config.Remove))
	}
	return l, nil
}

// DelayListen keeps the sockets of later changes from listening until [Set.StartListening], except for specs with
// Early. Connections are refused although the configuration is active. Inherited sockets already listen, but nothing is
// accepted on them.
func (s *Set) DelayListen() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed = !s.closed
}

// StartListening ends DelayListen. The error lists the sockets that cannot listen.
func (s *Set) StartListening() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayed, s.takingOver = false, false
	var errs []error
	for socket, spec := range s.waiting {
		errs = append(errs, s.serve(socket, &spec))
	}
	clear(s.waiting)
	return errors.Join(append(errs, s.endOverlaps())...)
}

// serve applies a socket's current options, listens and starts accepting.
func (s *Set) serve(socket *Socket, spec *Spec) error {
	delete(s.waiting, socket)
	socket.noDefer.Store(spec.NoDefer || spec.Options.Deferred > 0) // the kernel has already waited for data
	for _, l := range socket.fds {
		if err := configureAndListen(l.ln, spec, s.report); err != nil {
			return err
		}
	}
	if !s.stopped {
		s.startAccepting(socket)
	}
	return nil
}

// errStillBound is the last line of a failed Open, in nginx's wording.
var errStillBound = errors.New("still could not bind()")

// Open binds the addresses that are not open yet and returns a change to commit or abort. If an address cannot be
// bound, Open closes everything it opened and returns an error with one line per failed address, in nginx's wording. An
// address in use is retried for about two seconds, since its owner may be exiting.
func (s *Set) Open(specs []Spec) (*Change, error) {
	bindings, err := planBindings(specs)
	if err != nil {
		return nil, err
	}
	c := &Change{set: s, bindings: bindings, specs: make(map[*Socket]Spec), fds: make(map[*Socket][]*listenFD), overlapping: map[string]bool{}}
	if err := s.begin(); err != nil {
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
			err = errors.Join(err, errStillBound)
			break
		}
		time.Sleep(s.config.BindPause)
	}
	return nil, errors.Join(err, c.Abort())
}

// begin marks a change as pending. Only one may be pending at a time.
func (s *Set) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return net.ErrClosed
	case s.pending:
		return errors.New("another change of the listening sockets is not finished")
	}
	s.pending = true
	return nil
}

// Test checks that the addresses can be bound, and leaves nothing open. An address in use is not an error, since the
// test usually runs alongside a running process.
func (s *Set) Test(specs []Spec) error {
	bindings, err := planBindings(specs)
	if err != nil {
		return err
	}
	var errs []error
	for _, b := range bindings {
		spec := b.boundSpec(specs)
		file, err := Bind(spec)
		switch {
		case err == nil:
			errs = append(errs, file.Close(), removeFile(spec.Path, os.Remove))
		case !errors.Is(err, syscall.EADDRINUSE):
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Sockets returns the active sockets in no particular order.
func (s *Set) Sockets() []*Socket {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]*Socket, 0, len(s.sockets))
	for _, socket := range s.sockets {
		list = append(list, socket)
	}
	return list
}

// Stop suspends accepting and waits for running Accept callbacks. The sockets stay open, so the kernel keeps queueing
// connections and datagrams for another process or for [Set.Resume]. UDP responses are still forwarded.
func (s *Set) Stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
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
	s.flush()
	return errors.Join(errs...)
}

// flush dispatches the deferred connections.
func (s *Set) flush() {
	if d := s.deferral.Load(); d != nil {
		d.flush()
	}
}

// Resume restarts accepting after [Set.Stop].
func (s *Set) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = false
	for _, socket := range s.sockets {
		if _, pending := s.waiting[socket]; !pending {
			s.startAccepting(socket)
		}
	}
}

// Close closes all sockets and removes their Unix socket files, unless they were exported to a new process. Accepted
// connections stay open.
func (s *Set) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	errs := []error{s.dropInherited(), s.reaper.stop()}
	for key, socket := range s.sockets {
		errs = append(errs, s.closeSocket(socket))
		delete(s.sockets, key)
	}
	if d := s.deferral.Load(); d != nil {
		errs = append(errs, d.close())
	}
	return errors.Join(errs...)
}

// closeSocket closes a socket and removes its file, unless another process uses it.
func (s *Set) closeSocket(socket *Socket) error {
	delete(s.waiting, socket)
	err := closeFDs(socket.fds)
	if s.exported || socket.activated {
		return err
	}
	return errors.Join(err, removeFile(socket.path, s.config.Remove))
}

func (s *Set) startAccepting(socket *Socket) {
	if s.deferral.Load() == nil {
		d, err := newDeferral(s.config.Accept, &s.deferred)
		if err != nil {
			s.report(err) // connections are then dispatched immediately
		}
		s.deferral.Store(d)
	}
	for _, l := range socket.fds {
		switch ln := l.ln.(type) {
		case *udpSocket:
			ln.run(socket, s.config.ServeUDP, s.report)
		case *listener:
			if l.stopped != nil {
				continue // already running
			}
			if err := ln.setNonblock(); err != nil { // a blocking accept could stall the whole process
				s.report(&OptionError{Option: "O_NONBLOCK", Name: socket.Name(), Err: err})
				continue
			}
			l.run(&acceptor{
				socket: socket, accept: ln.accept, handle: s.handle, report: s.report,
				headroom: headroom{shedIdle: s.shedIdle, reaper: s.reaper},
			})
		}
	}
}

// handle passes a new connection to [Config].Accept, through the deferral unless the socket disables it.
func (s *Set) handle(c *Conn, socket *Socket) {
	s.accepted.Add(1)
	if d := s.deferral.Load(); d != nil && !socket.noDefer.Load() {
		d.dispatchOrDefer(c, socket)
	} else {
		s.config.Accept(c, socket)
	}
}

// shedIdle frees descriptors. It first dispatches the deferred connections, so that they can be shed too.
func (s *Set) shedIdle() bool {
	anyDeferred := s.deferred.Load() > 0
	if anyDeferred {
		s.deferral.Load().flush()
	}
	return s.config.ShedIdle != nil && s.config.ShedIdle() || anyDeferred
}

// Deferred returns the number of accepted connections waiting for their first bytes.
func (s *Set) Deferred() int64 { return s.deferred.Load() }

func (s *Set) report(err error) {
	if s.config.Report != nil {
		s.config.Report(err)
	}
}

// fdCount returns how many descriptors an address needs.
func (s *Set) fdCount(spec *Spec) int {
	if spec.Options.ReusePort && spec.Path == "" {
		return s.config.ReusePortSockets
	}
	return 1
}
