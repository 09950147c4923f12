package bgp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	// The delay between attempts doubles from minRetryDelay to maxRetryDelay. It is reset after a session that has lasted that long.
	minRetryDelay = 500 * time.Millisecond
	maxRetryDelay = 10 * time.Second
	// openSocketTimeout limits the wait for Options.OpenSocket.
	openSocketTimeout = 5 * time.Second
)

// session keeps a connection to one neighbor.
type session struct {
	speaker  *Speaker
	index    int
	neighbor *config.BGPNeighbor
	addrs    []netip.Addr // those of the neighbor's family
	status   atomic.Pointer[SessionStatus]

	// The remaining fields are owned by the run goroutine while there is one.
	detached    *detachedConn
	openResults chan openResult // not nil while a call of Options.OpenSocket has not been answered

	extendedOpensLeft int // how many more attempts send their OPEN in the format of RFC 9072
}

type openResult struct {
	socket *os.File
	err    error
}

func newSession(speaker *Speaker, index int) *session {
	s := &session{speaker: speaker, index: index, neighbor: &speaker.opts.Config.Neighbors[index]}
	for _, a := range speaker.opts.Config.Addresses {
		if s.neighbor.Accepts(a) {
			s.addrs = append(s.addrs, a)
		}
	}
	s.status.Store(&SessionStatus{Neighbor: s.neighbor.Name(), AS: s.neighbor.AS, State: StateIdle, Since: time.Now(), Announced: []netip.Addr{}})
	return s
}

func (s *session) logf(level errorlog.Level, format string, args ...any) {
	s.speaker.opts.Log.Logf(level, 0, "bgp: neighbor %s: %s", s.neighbor.Name(), fmt.Sprintf(format, args...))
}

func (s *session) updateStatus(change func(*SessionStatus)) {
	status := *s.status.Load()
	change(&status)
	s.status.Store(&status)
}

func (s *session) setState(state string) {
	s.updateStatus(func(status *SessionStatus) {
		if status.IsEstablished() != (state == StateEstablished) {
			status.Since = time.Now()
			status.Announced = []netip.Addr{}
			status.WithdrawnReason = ""
		}
		status.State = state
	})
}

// run serves one connection after another until ctx is done.
func (s *session) run(ctx context.Context) {
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay, Jitter: 0.25}
	for failures := 1; ; failures++ {
		err := s.runConnection(ctx)
		before := s.status.Load()
		if s.detached != nil {
			return
		}
		s.setState(StateIdle)
		if ctx.Err() != nil {
			return
		}
		s.recordError(err, before)
		if before.IsEstablished() && time.Since(before.Since) >= maxRetryDelay {
			failures = 1
		}
		if !tick.Sleep(ctx, backoff.Delay(failures)) {
			return
		}
	}
}

// recordError records why a connection has ended. It does not log the same failed attempt twice in a row.
func (s *session) recordError(err error, before *SessionStatus) {
	e := describeError(err, before.State, s.neighbor)
	if isAftereffect(e, before) {
		e = before.LastError
	}
	s.updateStatus(func(status *SessionStatus) {
		status.Errors++
		status.LastError = e
	})
	switch {
	case before.IsEstablished():
		s.logf(errorlog.Error, "session lost: %s", e.Text)
	case before.LastError == nil || before.LastError.Text != e.Text:
		s.logf(errorlog.Error, "cannot establish the session: %s", e.Text)
	}
}

// isAftereffect reports whether a neighbor has probably refused an attempt because of the previous error, which says more.
func isAftereffect(e *SessionError, before *SessionStatus) bool {
	last := before.LastError
	if last == nil || last.Time.Before(before.Since) {
		return false
	}
	wasRefused := before.State == StateOpenSent && e.Reason == ReasonClosed
	return wasRefused && (last.Reason == ReasonProtocol || last.Reason == ReasonNotification)
}

// describeError classifies the error that has ended a connection in a state.
func describeError(err error, state string, n *config.BGPNeighbor) *SessionError {
	e := &SessionError{Time: time.Now(), Reason: ReasonClosed, Text: err.Error()}
	known, isKnown := errors.AsType[*SessionError](err)
	switch {
	case isKnown:
		e.Reason = known.Reason
	case errors.As(err, new(*packet.MessageError)):
		e.Reason = ReasonProtocol
		e.Text = "unacceptable message: " + e.Text
	case state == StateConnect && errors.Is(err, os.ErrDeadlineExceeded):
		e.Reason = ReasonConnect
		e.Text = fmt.Sprintf(`no response from %s; check the route, the firewall, "password_file" and "multihop"`, n.Addr)
	case state == StateConnect:
		e.Reason = ReasonConnect
		e.Text = fmt.Sprintf("connect to %s: %v", n.Addr, err)
	case state == StateOpenSent:
		e.Text = "the neighbor closed the connection before its OPEN; it may not expect this node, or may be waiting after an error"
	case errors.Is(err, io.EOF):
		e.Text = "the neighbor closed the connection"
	}
	return e
}

// runConnection resumes the detached connection or makes a new one, and serves it until it fails or ctx is done.
func (s *session) runConnection(ctx context.Context) error {
	resumed := s.detached
	s.detached = nil
	if resumed != nil {
		return s.newConnection(resumed.socket).serve(ctx, resumed)
	}
	s.setState(StateConnect)
	socket, err := s.openSocket(ctx)
	if err != nil {
		return err
	}
	return s.newConnection(socket).serve(ctx, nil)
}

// openSocket calls Options.OpenSocket in a goroutine, because the privileged process may hang. A call that it gives up on serves
// the next attempt.
func (s *session) openSocket(ctx context.Context) (*os.File, error) {
	if s.openResults == nil {
		results := make(chan openResult, 1)
		s.openResults = results
		go func() {
			var r openResult
			r.err = s.speaker.opts.Tasks.Run("BGP session", func() (err error) {
				r.socket, err = s.speaker.opts.OpenSocket(s.index)
				return err
			})
			results <- r
		}()
	}
	select {
	case r := <-s.openResults:
		s.openResults = nil
		return r.socket, r.err
	case <-time.After(openSocketTimeout):
		return nil, errors.New("the privileged process does not open the socket")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
