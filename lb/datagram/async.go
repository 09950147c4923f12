package datagram

import (
	"bytes"
	"net/netip"
	"time"
)

// NewClient is a client that has no flow yet.
type NewClient struct {
	Client netip.AddrPort
	Local  netip.AddrPort // the local address it sent to
	First  []byte         // its first datagram; valid only during Open

	listener *Listener
	from     *clientKey
}

// maxAsyncOpens limits the concurrent OpenAsync calls.
const maxAsyncOpens = 256

// openResult is the result of an asynchronous open.
type openResult struct {
	from     clientKey
	first    []byte
	flow     Flow
	response []byte
	ok       bool
}

// OpenAsync runs open in a new goroutine, for work that may block such as a DNS lookup. Open must then return false. A
// limited number of the client's datagrams are buffered meanwhile. OpenAsync returns false if too many opens are
// pending.
func (n *NewClient) OpenAsync(open func() (f Flow, response []byte, ok bool)) bool {
	l := n.listener
	if len(l.opening) >= maxAsyncOpens {
		return false
	}
	l.opening[*n.from] = nil
	d := openResult{from: *n.from, first: bytes.Clone(n.First)}
	go func() {
		d.flow, d.response, d.ok = open()
		l.mu.Lock()
		late := l.stopped
		if !late {
			l.openResults = append(l.openResults, d)
		}
		l.mu.Unlock()
		if late {
			d.drop()
			return
		}
		l.wake()
	}()
	return true
}

// wake makes the listener's goroutine call applyPending. It may be called from any goroutine.
func (l *Listener) wake() {
	l.hasPending.Store(true)
	_ = l.epoll.SetDeadline(time.Unix(1, 0)) // fails only if closed, when there is nothing to wake
}

// maxAsyncBytes limits the bytes buffered per client during an asynchronous open. The number of datagrams is limited to
// batchSize.
const maxAsyncBytes = 32 << 10

// bufferIfOpening reports whether an asynchronous open is pending for the client, and if so buffers data within the
// limits.
func (l *Listener) bufferIfOpening(from *clientKey, data []byte) bool {
	buffered, opening := l.opening[*from]
	size := len(data)
	for _, one := range buffered {
		size += len(one)
	}
	if opening && len(buffered) < batchSize && size <= maxAsyncBytes {
		l.opening[*from] = append(buffered, bytes.Clone(data))
	}
	return opening
}

// drop notifies the owner of a flow that will never start.
func (d *openResult) drop() {
	if d.ok {
		d.flow.Owner.OnClose(&Counts{}, ErrClosed)
	}
}

// applyPending handles requests from other goroutines: enforcing the budget and completing asynchronous opens.
func (l *Listener) applyPending() {
	l.hasPending.Store(false)
	l.enforceBudget()
	l.mu.Lock()
	decided := l.openResults
	l.openResults = nil
	l.mu.Unlock()
	for i := range decided {
		d := &decided[i]
		buffered := l.opening[d.from]
		delete(l.opening, d.from)
		switch {
		case d.ok:
			l.load(d.first)
			if f := l.startFlow(&d.from, d.flow); f != nil {
				l.forward(f, 0, 1)
			}
			l.requests.reset(1)
		case d.response != nil:
			l.respond(&d.from, d.response)
		}
		for _, data := range buffered {
			l.dispatchBuffered(&d.from, data)
		}
	}
}

// dropPending discards the results of asynchronous opens at shutdown.
func (l *Listener) dropPending() {
	l.mu.Lock()
	l.stopped = true
	decided := l.openResults
	l.mu.Unlock()
	for i := range decided {
		decided[i].drop()
	}
}
