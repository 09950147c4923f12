package front

import (
	"time"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/wire"
)

// The goroutine of an HTTP/2 connection waits for frames even while streams are active. This file sets the timeouts for
// that wait and handles waits that end without data.

// prepareWait sets the next read timeout and reports whether the connection should be parked. Streams end without
// waking the reader, so it checks again every idleProbeDelay and parks a connection that was idle twice in a row.
func (m *http2Conn) prepareWait(now int64) (park bool) {
	st := m.sc.State()
	if m.done = m.done || st.Done; m.done {
		return false
	}
	switch {
	case !st.Partial:
		m.partialSince = 0
	case m.partialSince == 0 || m.framesRead != st.FramesRead:
		m.partialSince, m.framesRead = now, st.FramesRead
	}
	if !st.Active {
		m.SetIdleSince(now, m.requests > 0)
	}
	m.SetReadTimeout(now, m.readTimeout(now, &st))
	quiet := !st.Active && !st.Partial && !st.Draining
	if quiet && m.quiet {
		return m.SlowReadFired() // false if it was woken early
	}
	m.quiet = quiet
	m.OnSlowRead(now, idleProbeDelay, nil)
	return false
}

// readTimeout returns the timeout for the next wait.
func (m *http2Conn) readTimeout(now int64, st *http2.State) time.Duration {
	wait := m.address.Default.DefaultLocation.Conf.KeepaliveTimeout
	switch {
	case m.partialSince != 0:
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.partialSince)
	case !st.HadRequest: // measured from the start, however often the wait is rearmed
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.startedAt)
	case !st.Active:
		wait -= st.Idle
	}
	if st.Draining {
		if m.drainStart == 0 {
			m.drainStart = now
		}
		wait = min(wait, client.DrainGracePeriod-time.Duration(now-m.drainStart))
	}
	return max(wait, time.Millisecond)
}

// handleWaitError handles a wait that was interrupted or failed.
func (m *http2Conn) handleWaitError(err error) {
	now := wire.Now()
	switch {
	case err == wire.ErrInterrupted:
		m.handleWake()
	case err == wire.ErrTimeout:
		m.handleTimeout(now)
	default:
		m.done = true
	}
	if !m.done {
		m.prepareWait(now)
	}
}

// handleWake closes or drains a woken connection if necessary.
func (m *http2Conn) handleWake() {
	m.AckWake()
	if m.ShouldShed() {
		m.closeIdle()
		return
	}
	if m.IsDraining() || !m.bindCurrent() {
		m.sc.Drain()
	}
}

// handleTimeout acts on whichever timeout has expired.
func (m *http2Conn) handleTimeout(now int64) {
	st := m.sc.State()
	switch {
	case st.Draining && m.drainStart != 0 && now-m.drainStart >= int64(client.DrainGracePeriod):
		m.sc.FinishDrain()
	case m.partialSince != 0 && now-m.partialSince >= int64(m.server().Conf.ClientHeaderTimeout):
		m.logf(errorlog.Info, "client timed out (110: Connection timed out) while processing HTTP/2 connection")
		m.closeIdle()
	case !st.HadRequest:
		m.logf(errorlog.Info, "client timed out (110: Connection timed out) while waiting for request")
		m.closeIdle()
	case !st.Active && st.Idle >= m.address.Default.DefaultLocation.Conf.KeepaliveTimeout:
		m.closeIdle()
	}
}

// closeIdle ends an idle connection with GOAWAY(NO_ERROR).
func (m *http2Conn) closeIdle() { m.err, m.done = &http2.ConnError{Code: http2.NoError}, true }
