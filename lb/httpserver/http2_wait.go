package httpserver

import (
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/wire"
)

// The goroutine of an HTTP/2 connection waits for frames even while streams are active. This file sets the timeouts for
// that wait and handles waits that end without data.

// prepareReadWait sets the next read timeout and reports whether the connection should be parked (wait without a
// goroutine). The read loop is not woken when a stream ends, so it checks every idleEOFCheckDelay, and parks the
// connection once it has been idle for half that time. A mostly idle connection is parked at once, even with active
// streams, which saves a fifth of the CPU time (the idle-20k-h2 benchmark).
func (m *http2Conn) prepareReadWait(now int64) (park bool) {
	st := m.serverConn.State()
	m.readLoopDone = m.readLoopDone || st.CanClose
	if m.readLoopDone {
		return false
	}
	if !st.HadRequest {
		m.AcknowledgePromptly() // not every frame before the first request gets a reply that would carry the ACK
	}
	switch {
	case !st.PartialFrame:
		m.partialFrameSince = 0
	case m.partialFrameSince == 0 || m.frameCountAtPartialFrame != st.FramesRead:
		m.partialFrameSince = now
		m.frameCountAtPartialFrame = st.FramesRead
	}
	if !st.IsServingOrWriting {
		m.SetIdleSince(now, m.requestCount > 0)
	}
	m.SetReadTimeout(now, m.readTimeout(now, &st))
	mayPark := !st.PartialFrame && !st.Draining
	if m.isMostlyIdle(now) && mayPark {
		m.CancelSlowReadCallback()
		return true
	}
	if m.SlowReadTimerRunning() {
		return false
	}
	if st.IdleTime >= idleEOFCheckDelay/2 && mayPark {
		return true
	}
	m.OnSlowRead(now, idleEOFCheckDelay, nil)
	return false
}

func (m *http2Conn) readTimeout(now int64, st *http2.ServerConnState) time.Duration {
	wait := m.listenAddress.DefaultServer.DefaultLocation.Conf.KeepaliveTimeout
	switch {
	case m.partialFrameSince != 0:
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.partialFrameSince)
	case !st.HadRequest: // the timeout for the first request runs from the start of the connection
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.startedAt)
	case !st.IsServingOrWriting:
		wait -= st.IdleTime
	}
	if st.Draining {
		m.updateDrainEnd(now, st.HadRequest)
		if m.drainEnd != 0 {
			wait = min(wait, time.Duration(m.drainEnd-now))
		}
	}
	return max(wait, time.Millisecond)
}

// updateDrainEnd sets or advances the end of a drain. It never postpones it.
func (m *http2Conn) updateDrainEnd(now int64, hadRequest bool) {
	grace := client.DrainGracePeriod
	if !hadRequest && !m.isDetached {
		grace = m.DrainGrace(false)
	}
	if end := now + int64(grace); grace > 0 && (m.drainEnd == 0 || end < m.drainEnd) {
		m.drainEnd = end
	}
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
		m.readLoopDone = true
	}
	if !m.readLoopDone {
		m.prepareReadWait(now)
	}
}

// handleWake runs after the wait for frames was interrupted, and closes or drains the connection if necessary.
func (m *http2Conn) handleWake() {
	m.ReturnToIdle()
	if m.ShouldShed() {
		m.closeIdle()
		return
	}
	m.isDetached = !m.attachCurrentConfig()
	if m.IsDraining() || m.isDetached {
		m.serverConn.Drain()
	}
}

// handleTimeout acts on whichever timeout has expired.
func (m *http2Conn) handleTimeout(now int64) {
	st := m.serverConn.State()
	switch {
	case st.Draining && m.drainEnd != 0 && now >= m.drainEnd:
		m.serverConn.FinishDrain()
	case m.partialFrameSince != 0 && now-m.partialFrameSince >= int64(m.server().Conf.ClientHeaderTimeout):
		m.logf(errorlog.Info, "client timed out (110: Connection timed out) while processing HTTP/2 connection")
		m.closeIdle()
	case !st.HadRequest:
		m.logf(errorlog.Info, "client timed out (110: Connection timed out) while waiting for request")
		m.closeIdle()
	case !st.IsServingOrWriting && st.IdleTime >= m.listenAddress.DefaultServer.DefaultLocation.Conf.KeepaliveTimeout:
		m.closeIdle()
	}
}

// closeIdle ends an idle connection with GOAWAY(NO_ERROR).
func (m *http2Conn) closeIdle() {
	m.closeReason = &http2.ConnError{Code: http2.NoError}
	m.readLoopDone = true
}
