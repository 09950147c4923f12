package loadsync

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	viewInterval = 100 * time.Millisecond
	dialTimeout  = time.Second
	// maxCandidates is how many nodes a member tries before it becomes its own coordinator.
	maxCandidates = 2
	// retryInterval is how long a member stays with a substitute before it tries the preferred coordinator again.
	retryInterval = time.Second

	// MaxWait is longer than a member can be without a coordinator that lends slots.
	MaxWait = 2*Timeout + (maxCandidates+2)*dialTimeout
)

// Cluster connects a Service to the other nodes.
type Cluster interface {
	View(ctx context.Context) *View
	// Dial returns a connection that the node at addr passes to Service.Serve.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// View is what a process knows of itself and of the cluster. It is immutable.
type View struct {
	Zones map[string]Zone
	// Candidates are the live nodes that share their load, in the same order on all nodes. The first is the coordinator.
	Candidates []Candidate
	Unknown    []string // live nodes that may turn out to be candidates
	Gone       []string // nodes that have failed or stopped
	IsStarting bool     // this process has no clients yet, and may not have found the other nodes
	IsOld      bool     // an upgrade has replaced this process
}

// Candidate is a node that can be the coordinator.
type Candidate struct {
	ID   string `json:"id"`
	Addr string `json:"addr"` // empty for this process
}

// Service is one process's part in load sharing: a member, and a coordinator for whoever connects to it.
type Service struct {
	self        process
	cluster     Cluster
	tasks       *task.Supervisor
	coordinator *coordinator
	refresh     chan struct{}
	view        atomic.Pointer[View]
	session     atomic.Pointer[session]
	messages    atomic.Uint64
}

// NewService returns the service of a process on the node with the given ID.
func NewService(node string, cluster Cluster, tasks *task.Supervisor) *Service {
	return &Service{
		self:        process{Node: node, ID: rand.Uint64()},
		cluster:     cluster,
		tasks:       tasks,
		coordinator: newCoordinator(),
		refresh:     make(chan struct{}, 1),
	}
}

// Refresh makes Run read the view. It is required after View.Zones has changed.
func (s *Service) Refresh() { signal(s.refresh) }

// MessagesSent returns how many messages this process has sent, as a member and as the coordinator.
func (s *Service) MessagesSent() uint64 { return s.messages.Load() }

// Coordinator returns the node that this process uses, and the one that it should. Either may be empty.
func (s *Service) Coordinator() (current, preferred string) {
	m := s.session.Load()
	if m == nil {
		return "", ""
	}
	if candidates := s.view.Load().Candidates; len(candidates) > 0 {
		preferred = candidates[0].ID
	}
	return m.coordinator.ID, preferred
}

// Serve coordinates the member at the other end of conn, until it disconnects or ctx is done.
func (s *Service) Serve(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := s.coordinator
	m := &member{link: newLink[report, update](conn, &c.mu, &s.messages), coordinator: c, cancel: cancel}
	c.disconnect(m, m.run(ctx, m, s.tasks))
}

// Run shares the zones until ctx is done. Without zones it only waits for Refresh.
func (s *Service) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	viewRead := make(chan struct{}, 1)
	var connecting sync.WaitGroup
	defer connecting.Wait()
	defer cancel()
	connecting.Go(func() { s.tasks.Loop(ctx.Done(), taskName, func() { s.stayConnected(ctx, viewRead) }) })
	for {
		view := s.cluster.View(ctx)
		s.view.Store(view)
		s.coordinator.setView(view)
		signal(viewRead)
		if m := s.session.Load(); m != nil {
			m.updateSilence()
		}
		var next <-chan time.Time
		if len(view.Zones) > 0 {
			next = tick.Next(viewInterval)
		}
		select {
		case <-next:
		case <-s.refresh:
		case <-ctx.Done():
			return
		}
	}
}

// stayConnected keeps a session with the first candidate that responds.
func (s *Service) stayConnected(ctx context.Context, viewRead <-chan struct{}) {
	defer s.leave()
	var tried []Candidate
	var triedAt time.Time
	for {
		select {
		case <-viewRead:
		case <-ctx.Done():
			return
		}
		view := s.view.Load()
		if len(view.Zones) == 0 {
			s.leave()
			continue
		}
		candidates := view.Candidates[:min(len(view.Candidates), maxCandidates)]
		m := s.session.Load()
		isSettled := m != nil && m.suits(view) && slices.Equal(candidates, tried)
		if isSettled && time.Since(triedAt) < retryInterval {
			continue
		}
		s.connect(ctx, view, append(slices.Clone(candidates), Candidate{ID: s.self.Node}))
		tried = candidates
		triedAt = time.Now()
	}
}

func (s *Service) connect(ctx context.Context, view *View, candidates []Candidate) {
	for _, c := range candidates {
		m := s.session.Load()
		if m != nil && m.coordinator == c && m.suits(view) {
			return
		}
		if c.Addr == "" && view.IsStarting {
			return
		}
		conn, err := s.dial(ctx, c)
		if err != nil {
			continue
		}
		var roster []process
		if m != nil {
			roster = m.stop()
		}
		s.session.Store(s.startSession(conn, c, view, roster))
		return
	}
}

func (s *Service) dial(ctx context.Context, c Candidate) (net.Conn, error) {
	if c.Addr == "" {
		near, far := net.Pipe()
		go s.tasks.Do(taskName, func() { s.Serve(ctx, far) })
		return near, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return s.cluster.Dial(ctx, c.Addr)
}

func (s *Service) leave() {
	if m := s.session.Swap(nil); m != nil {
		m.leave()
	}
}
