package bgp

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

// Options configures a Speaker.
type Options struct {
	Config         *config.BGP
	OpenSocket     func(neighbor int) (*os.File, error) // OpenSocket for the neighbor with that index; it may block
	NotReadyReason func() string                        // why the node must not attract clients, or ""
	AddressProblem func(netip.Addr) string              // why the node cannot receive packets for an address, or ""
	Log            *errorlog.Logger
	Tasks          *task.Supervisor
}

// Speaker keeps a session with each neighbor, and announces the addresses while the node is ready. The methods that only report are
// safe for concurrent use; the others must be called from one goroutine. A nil Speaker has no sessions.
type Speaker struct {
	opts     Options
	sessions []*session
	cancel   context.CancelCauseFunc // nil unless the sessions are running
	running  sync.WaitGroup

	isAnnouncing  atomic.Bool // see BeginAnnouncing
	isWithdrawing atomic.Bool // see WithdrawThen
	isCommitted   atomic.Bool // see Commit
}

// errDetached is the cause with which the sessions stop without ending their connections.
var errDetached = errors.New("the session continues in another process")

// New returns a Speaker that does not connect before Start is called.
func New(o Options) *Speaker {
	s := &Speaker{opts: o}
	for i := range o.Config.Neighbors {
		s.sessions = append(s.sessions, newSession(s, i))
	}
	return s
}

// Start starts the sessions, or resumes them after Detach. It does nothing if they are running.
func (s *Speaker) Start() {
	if s == nil || s.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	s.cancel = cancel
	for _, session := range s.sessions {
		s.running.Go(func() { s.opts.Tasks.Loop(ctx.Done(), "BGP session", func() { session.run(ctx) }) })
	}
}

// BeginAnnouncing tells the Speaker that Options.NotReadyReason is valid. Until then, the routes of adopted sessions stay as they are.
func (s *Speaker) BeginAnnouncing() {
	if s != nil {
		s.isAnnouncing.Store(true)
	}
}

// withdrawTimeout limits how long WithdrawThen waits.
const withdrawTimeout = time.Second

// WithdrawThen withdraws all routes and then calls drain, which must make the node not ready. It reports whether there were any.
func (s *Speaker) WithdrawThen(drain func()) (hadRoutes bool) {
	if s == nil || s.cancel == nil {
		drain()
		return false
	}
	hasRoutes := func() bool {
		return slices.ContainsFunc(s.Status(), func(status SessionStatus) bool { return len(status.Announced) > 0 })
	}
	hadRoutes = hasRoutes()
	s.isWithdrawing.Store(true)
	defer s.isWithdrawing.Store(false)
	for end := time.Now().Add(withdrawTimeout); hasRoutes() && time.Now().Before(end); {
		time.Sleep(pollInterval / 10)
	}
	drain()
	return hadRoutes
}

// notReadyReason returns why no address may be announced, or "".
func (s *Speaker) notReadyReason() string {
	if s.isWithdrawing.Load() {
		return "the node is draining"
	}
	return s.opts.NotReadyReason()
}

// Close ends the running sessions. Of detached ones, it only closes this process's descriptors.
func (s *Speaker) Close() error {
	if s == nil {
		return nil
	}
	s.stop(context.Canceled)
	var errs []error
	for _, session := range s.sessions {
		if session.detached != nil {
			errs = append(errs, session.detached.socket.Close())
			session.detached = nil
		}
	}
	return errors.Join(errs...)
}

func (s *Speaker) stop(cause error) {
	if s.cancel != nil {
		s.cancel(cause)
		s.running.Wait()
		s.cancel = nil
	}
}

// Status describes the sessions, in the order of the configuration.
func (s *Speaker) Status() (list []SessionStatus) {
	if s == nil {
		return nil
	}
	for _, session := range s.sessions {
		list = append(list, *session.status.Load())
	}
	return list
}

// AddressProblems returns the results of Options.AddressProblem that are not empty.
func (s *Speaker) AddressProblems() (list []string) {
	for _, a := range s.opts.Config.Addresses {
		if problem := s.opts.AddressProblem(a); problem != "" {
			list = append(list, problem)
		}
	}
	return list
}

// HasSession reports whether a session is established in which the node could announce all of the neighbor's addresses.
func (s *Speaker) HasSession() bool {
	if s == nil {
		return false
	}
	hasProblem := func(a netip.Addr) bool { return s.opts.AddressProblem(a) != "" }
	return slices.ContainsFunc(s.sessions, func(session *session) bool {
		return session.status.Load().IsEstablished() && !slices.ContainsFunc(session.addrs, hasProblem)
	})
}
