package datagram

import (
	"errors"
	"net/netip"
	"time"
)

// FlowOpener selects the destination for new clients. It is called on the goroutine that serves the whole listening socket
// and must not block; see FlowOpenRequest.OpenAsync.
type FlowOpener interface {
	// Open returns the flow for a new client. If ok is false, a non-nil response is sent to the client directly.
	Open(n *FlowOpenRequest) (f Flow, response []byte, ok bool)
}

// Flow describes where one client's datagrams go and when the flow ends.
type Flow struct {
	ServerAddr          netip.AddrPort
	UnixPath            string         // Unix socket path, used instead of Server
	SourceAddr          netip.AddrPort // source address; if invalid, the system chooses
	Transparent         bool           // SourceAddr may be a non-local address
	FirstDatagramPrefix []byte         // prepended to the first datagram, e.g. a PROXY protocol header

	IdleTimeout         time.Duration // idle timeout, counting both directions
	MaxClientDatagrams  int           // client datagrams per flow; 0 is unlimited
	ResponsesPerRequest int           // responses expected per client datagram; the flow ends once all have arrived. -1 is unlimited

	UploadRate, DownloadRate int64 // bytes per second to and from the server; 0 is unlimited

	Owner FlowOwner
}

// FlowOwner receives the events of a flow, on the same goroutine as the FlowOpener.
type FlowOwner interface {
	// ShouldClose is called before a client datagram is sent. If it returns true, the flow ends and the datagram starts
	// a new one.
	ShouldClose() bool
	// OnReachable reports that the flow's upstream server is reachable: it has responded, or has not refused a datagram
	// for a second. It is called once per server.
	OnReachable()
	// NextServer returns another server to try after one fails before responding.
	NextServer(cause error) (Flow, bool)
	// OnClose is called once when the flow ends. err is nil on success, ErrTimeout, ErrEvicted, ErrClosed,
	// ErrClosedByOwner, or a socket error attributable to the last server.
	OnClose(c *FlowStats, err error)
}

// Reasons for a flow to end early.
var (
	ErrTimeout       = errors.New("timed out waiting for a UDP response from the upstream")
	ErrEvicted       = errors.New("UDP session evicted to make room for new sessions")
	ErrClosed        = errors.New("the listening socket is closed")
	ErrClosedByOwner = errors.New("UDP session closed after a configuration or upstream change")
)

// TrafficVolume counts datagrams and their bytes.
type TrafficVolume struct{ Datagrams, Bytes int64 }

func (v *TrafficVolume) add(bytes int) {
	v.Datagrams++
	v.Bytes += int64(bytes)
}

// FlowStats holds a flow's traffic statistics.
type FlowStats struct {
	Requests  TrafficVolume // datagrams from the client
	Responses TrafficVolume // datagrams from the server

	FirstResponseAt int64 // wire.Now of the first response; 0 if none
}

// activeFlow is the state of an active Flow.
type activeFlow struct {
	Flow
	FlowStats
	client                  clientKey
	upstreamFD              int32  // the upstream socket, or -1 if there is none
	lastReadPollRound       int    // value of Listener.pollRound when this flow's server socket was last read
	acceptsClientDatagrams  bool   // the client's next datagram belongs to this flow
	datagramSavedForRetry   []byte // the client's latest datagram, saved for a retry until a server responds; nil if it would exceed maxBytesSavedForRetry
	assumeServerReachableAt int64  // when (wire.Now) a server that has neither responded nor refused counts as reachable; 0 after OnReachable

	nextUploadAt, nextDownloadAt int64 // when (wire.Now) the rate limits allow the next datagram to and from the server

	lruList      *lruList
	prev, next   *activeFlow
	lastActiveAt int64 // time (wire.Now) of the last datagram in either direction
}

// checkFlowComplete reports whether the flow expects no more datagrams. Once the client has sent MaxClientDatagrams datagrams,
// it detaches the client from the flow.
func (l *Listener) checkFlowComplete(f *activeFlow) bool {
	if f.Flow.MaxClientDatagrams > 0 {
		if f.FlowStats.Requests.Datagrams < int64(f.Flow.MaxClientDatagrams) {
			return false
		}
		l.detachClient(f)
	}
	return f.Flow.ResponsesPerRequest >= 0 && f.hasAllResponses()
}

func (f *activeFlow) hasAllResponses() bool {
	return f.Flow.ResponsesPerRequest < 0 || f.FlowStats.Responses.Datagrams >= int64(f.Flow.ResponsesPerRequest)*f.FlowStats.Requests.Datagrams
}

// maxBytesSavedForRetry limits the total size of the datagrams saved for retries.
const maxBytesSavedForRetry = 64 << 20

// saveForRetry copies a datagram for the next server, replacing the previous one. An ICMP error does not say which
// datagram was refused, so only the latest is known to be undelivered.
func (l *Listener) saveForRetry(f *activeFlow, data []byte) {
	if f.datagramSavedForRetry == nil || len(data) > cap(f.datagramSavedForRetry) {
		l.dropRetryData(f)
		if l.retryDatagramBytes+len(data) > maxBytesSavedForRetry {
			return
		}
		f.datagramSavedForRetry = make([]byte, len(data))
		l.retryDatagramBytes += len(data)
	}
	f.datagramSavedForRetry = append(f.datagramSavedForRetry[:0], data...)
}

func (l *Listener) dropRetryData(f *activeFlow) {
	l.retryDatagramBytes -= cap(f.datagramSavedForRetry)
	f.datagramSavedForRetry = nil
}

// maxICMPDelay is how long an ICMP error may take to arrive.
const maxICMPDelay = int64(time.Second)

func (f *activeFlow) markServerReachable() {
	if f.assumeServerReachableAt != 0 {
		f.assumeServerReachableAt = 0
		f.Owner.OnReachable()
	}
}

// detachClient makes the client's next datagram start a new flow.
func (l *Listener) detachClient(f *activeFlow) {
	if f.acceptsClientDatagrams {
		delete(l.flowsByClient, f.client)
		f.acceptsClientDatagrams = false
	}
}

// lruList holds the flows that share a timeout, least recently active first. Flows with only one client datagram are
// kept in a separate list.
type lruList struct {
	timeout                 int64
	holdsMultiDatagramFlows bool
	root                    activeFlow // sentinel: next is the first flow, prev the last
}

func (f *activeFlow) unlink() {
	f.prev.next = f.next
	f.next.prev = f.prev
}

// markFlowActive records activity and moves the flow to the end of its list.
func (l *Listener) markFlowActive(f *activeFlow) {
	if established := f.FlowStats.Requests.Datagrams > 1; f.lruList == nil || f.lruList.holdsMultiDatagramFlows != established {
		if f.lruList != nil {
			f.unlink()
		}
		f.lruList = l.lruListFor(int64(f.IdleTimeout), established)
	} else {
		f.unlink()
	}
	root := &f.lruList.root
	f.prev = root.prev
	f.next = root
	f.prev.next = f
	root.prev = f
	f.lastActiveAt = l.now
}

func (l *Listener) lruListFor(timeout int64, established bool) *lruList {
	for _, q := range l.lruLists {
		if q.timeout == timeout && q.holdsMultiDatagramFlows == established {
			return q
		}
	}
	q := &lruList{timeout: timeout, holdsMultiDatagramFlows: established}
	q.root.prev = &q.root
	q.root.next = &q.root
	l.lruLists = append(l.lruLists, q)
	return q
}

// first returns the least recently active flow, or nil.
func (q *lruList) first() *activeFlow {
	if q.root.next == &q.root {
		return nil
	}
	return q.root.next
}

// evictedBefore reports whether f is evicted before other: flows of a single datagram go first, then the least recently active.
func (f *activeFlow) evictedBefore(other *activeFlow) bool {
	if f.lruList.holdsMultiDatagramFlows != other.lruList.holdsMultiDatagramFlows {
		return other.lruList.holdsMultiDatagramFlows
	}
	return f.lastActiveAt < other.lastActiveAt
}

// evictOneFlow closes one flow to make room, and reports whether there was one.
func (l *Listener) evictOneFlow() bool {
	var victim *activeFlow
	for _, q := range l.lruLists {
		if f := q.first(); f != nil && (victim == nil || f.evictedBefore(victim)) {
			victim = f
		}
	}
	if victim != nil {
		l.closeFlow(victim, ErrEvicted)
	}
	return victim != nil
}

// expireFlows closes the flows that have timed out and schedules the next expiry.
func (l *Listener) expireFlows() {
	l.nextFlowExpiryAt = 0
	l.resumeThrottled()
	for _, q := range l.lruLists {
		for f := q.first(); f != nil; f = q.first() {
			if end := f.lastActiveAt + q.timeout; end > l.now {
				l.scheduleExpiry(end)
				break
			}
			if f.nextDownloadAt > l.now && q.timeout > 0 { // the flow is idle only because of its rate limit, so keep it
				l.markFlowActive(f)
				continue
			}
			var err error
			if !f.hasAllResponses() {
				err = ErrTimeout
			}
			l.closeFlow(f, err)
		}
	}
	if l.nextFlowExpiryAt == 0 {
		l.setDeadline(time.Time{})
	}
}

// scheduleExpiry schedules expireFlows to run no later than end.
func (l *Listener) scheduleExpiry(end int64) {
	if l.nextFlowExpiryAt == 0 || end < l.nextFlowExpiryAt {
		l.nextFlowExpiryAt = end
		l.setDeadline(time.Now().Add(time.Duration(end - l.now)))
	}
}
