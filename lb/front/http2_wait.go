package front

import (
	"time"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/wire"
)

// The goroutine of a connection of HTTP/2 waits for frames, also while streams are in work. Here are the limits of that wait, and what
// follows when it ends without any.

// prepareWait sets how long the next wait may last, and tells whether the connection
// is to be parked. Streams end without waking the reader, so it looks again after
// each probeAfter: a connection that was quiet at the last look, too, is parked.
func (m *http2Conn) prepareWait(now int64) (park bool) {
	st := m.core.State()
	if m.over = m.over || st.Over; m.over {
		return false
	}
	switch {
	case !st.Partial:
		m.since = 0
	case m.since == 0 || m.taken != st.Taken:
		m.since, m.taken = now, st.Taken
	}
	if !st.Active {
		m.IdleSince(now, m.requests > 0)
	}
	m.ReadWithin(now, m.patience(now, &st))
	quiet := !st.Active && !st.Partial && !st.Draining
	if quiet && m.quiet {
		return m.Paused() // else it was woken before the time
	}
	m.quiet = quiet
	m.OnPause(now, probeAfter, nil)
	return false
}

// patience is how long the next wait may last.
func (m *http2Conn) patience(now int64, st *http2.State) time.Duration {
	wait := m.address.Default.Own.Conf.KeepaliveTimeout
	switch {
	case m.since != 0:
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.since)
	case !st.Opened: // from the start, however often the wait is set anew
		wait = m.server().Conf.ClientHeaderTimeout - time.Duration(now-m.began)
	case !st.Active:
		wait -= st.Idle
	}
	if st.Draining {
		if m.leave == 0 {
			m.leave = now
		}
		wait = min(wait, client.LeaveAfter-time.Duration(now-m.leave))
	}
	return max(wait, time.Millisecond)
}

// waited decides what the end of a wait means.
func (m *http2Conn) waited(err error) {
	now := wire.Now()
	switch {
	case err == wire.ErrInterrupted:
		m.woken()
	case err == wire.ErrTimeout:
		m.timedOut(now)
	default:
		m.over = true
	}
	if !m.over {
		m.prepareWait(now)
	}
}

// woken looks why the wait was interrupted.
func (m *http2Conn) woken() {
	m.Woken()
	if m.Unneeded() {
		m.dismiss()
		return
	}
	if m.Leaving() || !m.place() {
		m.core.Drain()
	}
}

// timedOut looks what has lasted for too long.
func (m *http2Conn) timedOut(now int64) {
	st := m.core.State()
	switch {
	case st.Draining && m.leave != 0 && now-m.leave >= int64(client.LeaveAfter):
		m.core.Depart()
	case m.since != 0 && now-m.since >= int64(m.server().Conf.ClientHeaderTimeout):
		m.complain(errorlog.Info, "client timed out (110: Connection timed out) while processing HTTP/2 connection")
		m.dismiss()
	case !st.Opened:
		m.complain(errorlog.Info, "client timed out (110: Connection timed out) while waiting for request")
		m.dismiss()
	case !st.Active && st.Idle >= m.address.Default.Own.Conf.KeepaliveTimeout:
		m.dismiss()
	}
}

// dismiss ends a connection on which nothing is in work.
func (m *http2Conn) dismiss() { m.failed, m.over = &http2.ConnError{Code: http2.NoError}, true }
