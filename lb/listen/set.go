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

// Config holds what a [Set] needs besides addresses.
type Config struct {
	// Accept takes a new connection, a *Conn: when its first bytes are here, or about 100 ms after it came, whichever is first.
	// It must return at once, and it must not call methods of the Set. Several goroutines call it, but only one for each connection.
	Accept func(net.Conn, *Socket)
	// Relieve ends connections that can be done without, since few descriptors are left; false: there are none. Nil: none ever is.
	Relieve func() bool
	// Datagrams takes a socket of UDP, and serves it until what it returns is closed. The file stays the Set's.
	Datagrams func(*os.File, *Socket) (Datagrams, error)
	// Bind makes a bound socket that does not listen, perhaps with more rights than this process has; the function Bind if nil.
	// Remove removes the file of a unix socket; os.Remove if nil.
	Bind   func(*Spec) (*os.File, error)
	Remove func(path string) error
	// Fence keeps new connections off a listening socket, perhaps with more rights than this process has; the function Fence if nil.
	Fence func(socket *os.File, to netip.Addr) error
	// Report takes troubles that do not end anything: *OptionError, *AcceptError, *OpenError of a repeated listen(2).
	// It may be called by several goroutines at once.
	Report func(error)
	// Lanes is the number of sockets opened for an address with reuseport; 0 means one per usable processor.
	Lanes int
	// BindTries is how often an address that is in use is tried before Open fails; 0 means nginx's 5. BindPause is the time between
	// two tries; 0 means nginx's 500 ms.
	BindTries int
	BindPause time.Duration
}

// Datagrams is who serves a socket of UDP.
type Datagrams interface {
	io.Closer
	// Pause leaves what clients send to others who have the socket, or to Resume. What they are answered goes on to be passed.
	Pause() error
	Resume() error
}

// Set is the listening sockets of one balancer. Its methods are safe for use by many goroutines.
type Set struct {
	config   Config
	reaper   *reaper
	deferral atomic.Pointer[deferral] // nil until something is accepted, or where there cannot be one
	deferred atomic.Int64
	taken    atomic.Int64 // connections, so far

	mu        sync.Mutex
	sockets   map[string]*Socket // by key; those in force
	inherited map[string][]*lane // handed on by a predecessor, not claimed yet
	pending   bool               // a Change is neither committed nor aborted
	stopped   bool               // accepting is suspended
	handedOn  bool               // another process uses the unix socket files
	closed    bool

	fenced   bool             // Drain keeps new connections off
	held     bool             // sockets in force do not listen yet
	succeeds bool             // nor do those of early specs, see [Set.Succeed]
	waiting  map[*Socket]Spec // those that shall

	shared   []descriptor          // have SO_REUSEPORT only until the change is complete, see overlap.go
	retiring map[*Socket]time.Time // replaced wildcards, and since when their replacements listen
}

// New returns a set without sockets.
func New(config Config) *Set {
	if config.Lanes == 0 {
		config.Lanes = runtime.GOMAXPROCS(0)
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
	if config.Fence == nil {
		config.Fence = Fence
	}
	if config.Remove == nil {
		config.Remove = os.Remove
	}
	return &Set{config: config, sockets: make(map[string]*Socket), waiting: make(map[*Socket]Spec), reaper: newReaper()}
}

// open makes one descriptor for a spec.
func (s *Set) open(spec *Spec) (descriptor, error) {
	file, err := s.config.Bind(spec)
	if err != nil {
		return nil, err
	}
	if spec.UDP {
		return newPackets(file)
	}
	l, err := newListener(file, s.reaper)
	if err != nil {
		return nil, errors.Join(err, removeFile(spec.Path, s.config.Remove))
	}
	return l, nil
}

// Hold keeps the sockets of the changes to come from listening, but for those of early specs, until [Set.Release]: clients are
// refused, though everything else is in force. Inherited sockets listen already; nothing is accepted on them.
func (s *Set) Hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held = !s.closed
}

// Release ends Hold. The error tells the sockets that cannot listen.
func (s *Set) Release() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held, s.succeeds = false, false
	var errs []error
	for socket, spec := range s.waiting {
		errs = append(errs, s.serve(socket, &spec))
	}
	clear(s.waiting)
	return errors.Join(append(errs, s.endOverlaps())...)
}

// serve sets the options of a socket, which may have changed, lets it listen and accepts.
func (s *Set) serve(socket *Socket, spec *Spec) error {
	delete(s.waiting, socket)
	socket.prompt.Store(spec.Prompt || spec.Options.Deferred > 0) // for which the kernel has waited
	for _, l := range socket.lanes {
		if err := tune(l.ln, spec, s.report); err != nil {
			return err
		}
	}
	if !s.stopped {
		s.run(socket)
	}
	return nil
}

// errStillBound is the last line of a failed opening, as nginx words it.
var errStillBound = errors.New("still could not bind()")

// Open opens the addresses that are not open yet and returns the change, which is to be committed or aborted. When an address
// cannot be had, everything opened by this call is closed again and the error has one line for each such address, in nginx's
// words. An address in use is tried again for about two seconds, since its holder may be about to leave.
func (s *Set) Open(specs []Spec) (*Change, error) {
	bindings, err := plan(specs)
	if err != nil {
		return nil, err
	}
	c := &Change{set: s, bindings: bindings, specs: make(map[*Socket]Spec), lanes: make(map[*Socket][]*lane), sharing: map[string]bool{}}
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

// begin marks a change as pending, as there can be only one.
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

// Test finds out whether the addresses could be opened, and leaves nothing open. Addresses in use are accepted, since the
// test is usually run beside a running process.
func (s *Set) Test(specs []Spec) error {
	bindings, err := plan(specs)
	if err != nil {
		return err
	}
	var errs []error
	for _, b := range bindings {
		spec := b.own(specs)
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

// Sockets returns the sockets in force, in no particular order.
func (s *Set) Sockets() []*Socket {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]*Socket, 0, len(s.sockets))
	for _, socket := range s.sockets {
		list = append(list, socket)
	}
	return list
}

// Stop suspends accepting and waits until no Accept callback is running any more. The sockets stay open: the kernel goes on
// queueing connections and datagrams for whoever shares them, or for [Set.Resume]. What servers answer to datagrams goes on to be passed.
func (s *Set) Stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	var errs []error
	for _, socket := range s.sockets {
		for _, l := range socket.lanes {
			if p, ok := l.ln.(*packets); ok {
				errs = append(errs, p.pause())
			} else {
				errs = append(errs, l.halt())
			}
		}
	}
	s.flush()
	return errors.Join(errs...)
}

// flush hands over the connections that are held back.
func (s *Set) flush() {
	if d := s.deferral.Load(); d != nil {
		d.flush()
	}
}

// Resume takes up accepting after [Set.Stop].
func (s *Set) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = false
	for _, socket := range s.sockets {
		if _, waits := s.waiting[socket]; !waits {
			s.run(socket)
		}
	}
}

// Close closes every socket for good and removes the files of unix sockets, unless they were handed on to a successor.
// Accepted connections live on.
func (s *Set) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	errs := []error{s.dropInherited(), s.reaper.end()}
	for key, socket := range s.sockets {
		errs = append(errs, s.end(socket))
		delete(s.sockets, key)
	}
	if d := s.deferral.Load(); d != nil {
		errs = append(errs, d.end())
	}
	return errors.Join(errs...)
}

// end closes a socket, and removes its file unless a successor uses it.
func (s *Set) end(socket *Socket) error {
	delete(s.waiting, socket)
	err := closeLanes(socket.lanes)
	if s.handedOn || socket.lent {
		return err
	}
	return errors.Join(err, removeFile(socket.path, s.config.Remove))
}

func (s *Set) run(socket *Socket) {
	if s.deferral.Load() == nil {
		d, err := newDeferral(s.config.Accept, &s.deferred)
		if err != nil {
			s.report(err) // connections are handed over at once, then
		}
		s.deferral.Store(d)
	}
	for _, l := range socket.lanes {
		switch ln := l.ln.(type) {
		case *packets:
			ln.run(socket, s.config.Datagrams, s.report)
		case *listener:
			if l.stopped != nil {
				continue // it runs
			}
			if err := ln.setNonblock(); err != nil { // it could block the whole process
				s.report(&OptionError{Option: "O_NONBLOCK", Name: socket.Name(), Err: err})
				continue
			}
			l.run(&acceptor{
				socket: socket, accept: ln.accept, handle: s.handle, report: s.report,
				headroom: headroom{relieve: s.relieve, reaper: s.reaper},
			})
		}
	}
}

// handle takes a new connection to [Config].Accept, by way of the deferral unless its socket is prompt.
func (s *Set) handle(c *Conn, socket *Socket) {
	s.taken.Add(1)
	if d := s.deferral.Load(); d != nil && !socket.prompt.Load() {
		d.take(c, socket)
	} else {
		s.config.Accept(c, socket)
	}
}

// relieve makes room where descriptors run out. Connections that are held back are handed over first: they can be done without, too.
func (s *Set) relieve() bool {
	held := s.deferred.Load() > 0
	if held {
		s.deferral.Load().flush()
	}
	return s.config.Relieve != nil && s.config.Relieve() || held
}

// Deferred is how many accepted connections are held back until their first bytes are here.
func (s *Set) Deferred() int64 { return s.deferred.Load() }

func (s *Set) report(err error) {
	if s.config.Report != nil {
		s.config.Report(err)
	}
}

// lanesFor returns how many descriptors an address shall have.
func (s *Set) lanesFor(spec *Spec) int {
	if spec.Options.ReusePort && spec.Path == "" {
		return s.config.Lanes
	}
	return 1
}
