package portcheck

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
)

const (
	// probeInterval keeps a port below the six connections in 30 seconds at which "ufw limit" blocks their source.
	probeInterval = 6*time.Second + 50*time.Millisecond
	// A port that has been closed for slowAfter is probed every slowInterval, so that such a limit can expire.
	slowAfter    = 30 * time.Second
	slowInterval = 16 * time.Second
	// probeTimeout ends a probe before the kernel repeats its SYN. It is also the time from one retry to the next. Together, the
	// retries outlast the detection of a dead link.
	probeTimeout = 850 * time.Millisecond
	retries      = 2
	queryTimeout = time.Second
)

// holderRequest asks a node about a port of a virtual IP. It is an RPC format, as is holderResponse.
type holderRequest struct {
	Address netip.AddrPort `json:"address"`
}

type holderResponse struct {
	Serves  bool  `json:"serves"`  // the node holds the virtual IP, and is ready
	Listens bool  `json:"listens"` // its configuration has the port
	Started int64 `json:"started"` // of its process, in Unix milliseconds
}

func (s *Service) answerAsHolder(r holderRequest) holderResponse {
	self, _ := s.failover.Nodes()
	s.mu.Lock()
	defer s.mu.Unlock()
	return holderResponse{
		Serves:  serves(&self, r.Address.Addr()),
		Listens: slices.Contains(s.ports[r.Address.Addr()], r.Address.Port()),
		Started: s.env.Started.UnixMilli(),
	}
}

func (s *Service) askHolder(ctx context.Context, t target) (holderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return s.holderQuery.Node(ctx, admin.Node{NodeName: admin.NodeName{ID: t.holderID}}, holderRequest{Address: t.addr})
}

func (s *Service) probe(ctx context.Context, t target) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return s.env.Host.ProbeTCP(ctx, netip.Addr{}, t.addr.String())
}

// verdict is the result of a check.
type verdict int

const (
	inconclusive verdict = iota // something other than a firewall may explain the failure
	reached
	blocked
	removed // the holder no longer listens on the port
)

// check probes a target that updateTargets has returned, and records the result.
func (s *Service) check(ctx context.Context, t target) {
	began := time.Now()
	s.mu.Lock()
	h := s.targets[t]
	before := *h
	s.mu.Unlock()
	result := inconclusive
	var err error
	defer func() { // also after a panic
		_, isCurrent := s.currentTargets()[t]
		s.mu.Lock()
		defer s.mu.Unlock()
		if !isCurrent || !h.isProbed {
			result = inconclusive
		}
		h.record(began, result, err)
	}()
	result, err = s.judge(ctx, t, &before)
}

// judge probes a target. The port counts as blocked only if the same process of its holder says, before and after the retries, that it
// serves it. That rules out crashes, moves and reloads of which gossip has not told yet.
func (s *Service) judge(ctx context.Context, t target, h *history) (verdict, error) {
	began := time.Now()
	err := s.probe(ctx, t)
	if err == nil {
		return reached, nil
	}
	if !h.usedToBeReached() || isLocalError(err) {
		return inconclusive, err
	}
	first, queryErr := s.askHolder(ctx, t)
	switch {
	case queryErr != nil || !first.Serves:
		return inconclusive, err
	case !first.Listens:
		return removed, err
	case h.finding != nil:
		return blocked, err
	}
	for i := 1; i <= retries; i++ {
		tick.Sleep(ctx, time.Until(began.Add(time.Duration(i)*probeTimeout)))
		err = s.probe(ctx, t)
		if err == nil {
			return reached, nil
		}
	}
	if last, queryErr := s.askHolder(ctx, t); queryErr != nil || last != first || isLocalError(err) {
		return inconclusive, err
	}
	return blocked, err
}

// record ends a check that began at the given time.
func (h *history) record(began time.Time, result verdict, err error) {
	h.isRunning = false
	h.finding = nil
	switch result {
	case reached:
		h.reachedAt = began
		h.closedSince = time.Time{}
	case blocked:
		h.finding = err
	case removed:
		h.reachedAt = time.Time{}
	}
	if result != reached && h.closedSince.IsZero() {
		h.closedSince = began
	}
	h.dueAt = began.Add(probeInterval)
	if result != reached && began.Sub(h.closedSince) > slowAfter {
		h.dueAt = began.Add(slowInterval)
	}
}

// isLocalError reports whether a probe has failed for lack of a resource on this node.
func isLocalError(err error) bool {
	code, _ := errors.AsType[syscall.Errno](err)
	switch code {
	case syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.EADDRNOTAVAIL, syscall.ENETDOWN:
		return true
	}
	return false
}

// describe returns the cause of a problem.
func describe(err error) string {
	if code, ok := errors.AsType[syscall.Errno](err); ok && code != syscall.ETIMEDOUT {
		return "weir listens there, but connecting fails: " + code.Error()
	}
	return "weir listens there, but connecting times out"
}
