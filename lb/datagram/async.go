package datagram

import (
	"bytes"
	"net/netip"
	"time"
)

// FlowOpenRequest describes a new UDP client that needs a flow: a session that forwards its datagrams to one server.
type FlowOpenRequest struct {
	ClientAddr    netip.AddrPort
	LocalAddr     netip.AddrPort // the local address that the client sent to
	FirstDatagram []byte         // the client's first datagram; valid only during FlowOpener.Open

	listener *Listener
	key      *clientKey
}

// maxConcurrentFlowOpens limits how many new UDP flows may be waiting in OpenAsync at once, such as for DNS lookups.
const maxConcurrentFlowOpens = 256

// asyncOpenResult is the outcome of FlowOpenRequest.OpenAsync for one UDP client: a flow, or a direct response.
type asyncOpenResult struct {
	client         clientKey
	firstDatagram  []byte
	flow           Flow
	directResponse []byte
	opened         bool
}

// OpenAsync runs open in a new goroutine, for work that may block such as a DNS lookup. The calling FlowOpener.Open
// must then return ok == false. A limited number of the client's datagrams are buffered meanwhile. OpenAsync returns
// false if too many opens are pending.
func (n *FlowOpenRequest) OpenAsync(open func() (f Flow, response []byte, ok bool)) bool {
	l := n.listener
	if len(l.datagramsByOpeningClient) >= maxConcurrentFlowOpens {
		return false
	}
	l.datagramsByOpeningClient[*n.key] = nil
	d := asyncOpenResult{client: *n.key, firstDatagram: bytes.Clone(n.FirstDatagram)}
	go func() {
		l.Tasks.Do(taskName, func() { d.flow, d.directResponse, d.opened = open() })
		l.mu.Lock()
		late := l.asyncOpensStopped
		if !late {
			l.asyncOpenResults = append(l.asyncOpenResults, d)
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

// wake makes the listener's goroutine call runPendingWork. It may be called from any goroutine.
func (l *Listener) wake() {
	l.hasPendingWork.Store(true)
	_ = l.epoll.SetDeadline(time.Unix(1, 0)) // fails only if closed, when there is nothing to wake
}

// maxBytesBufferedDuringOpen limits the bytes buffered for a client while OpenAsync opens its flow. The number of
// datagrams is limited to batchSize.
const maxBytesBufferedDuringOpen = 32 << 10

// bufferIfFlowOpening reports whether the client's flow is still being opened by OpenAsync, and if so buffers its datagram,
// within the limits.
func (l *Listener) bufferIfFlowOpening(from *clientKey, data []byte) bool {
	buffered, opening := l.datagramsByOpeningClient[*from]
	size := len(data)
	for _, one := range buffered {
		size += len(one)
	}
	if opening && len(buffered) < batchSize && size <= maxBytesBufferedDuringOpen {
		l.datagramsByOpeningClient[*from] = append(buffered, bytes.Clone(data))
	}
	return opening
}

// drop discards the result of an asynchronous open. If a flow was opened, its owner gets OnClose with ErrClosed.
func (d *asyncOpenResult) drop() {
	if d.opened {
		d.flow.Owner.OnClose(&FlowStats{}, ErrClosed)
	}
}

// runPendingWork does the work that other goroutines have requested: evicting flows to meet the descriptor budget, and
// completing asynchronous opens.
func (l *Listener) runPendingWork() {
	l.hasPendingWork.Store(false)
	l.enforceFDBudget()
	l.answerFlowQueries()
	l.mu.Lock()
	results := l.asyncOpenResults
	l.asyncOpenResults = nil
	l.mu.Unlock()
	for i := range results {
		d := &results[i]
		buffered := l.datagramsByOpeningClient[d.client]
		delete(l.datagramsByOpeningClient, d.client)
		switch {
		case d.opened:
			l.copyToRequestBatch(d.firstDatagram)
			if f := l.startFlow(&d.client, d.flow); f != nil {
				l.forward(f, 0, 1)
			}
			l.requestBatch.reset(1)
		case d.directResponse != nil:
			l.respond(&d.client, d.directResponse)
		}
		for _, data := range buffered {
			l.dispatchBuffered(&d.client, data)
		}
	}
}

// dropAsyncOpenResults discards, at shutdown, the flows that OpenAsync has opened but the listener has not started.
func (l *Listener) dropAsyncOpenResults() {
	l.mu.Lock()
	l.asyncOpensStopped = true
	results := l.asyncOpenResults
	l.mu.Unlock()
	for i := range results {
		results[i].drop()
	}
}
