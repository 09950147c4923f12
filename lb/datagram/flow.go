package datagram

import (
	"errors"
	"net/netip"
	"time"
)

// Opener selects the destination for new clients. It is called on the goroutine that serves the whole listening socket
// and must not block; see NewClient.OpenAsync.
type Opener interface {
	// Open returns the flow for a new client. If ok is false, a non-nil response is sent to the client directly.
	Open(n *NewClient) (f Flow, response []byte, ok bool)
}

// Flow describes where one client's datagrams go and when the flow ends.
type Flow struct {
	Server      netip.AddrPort
	Path        string         // Unix socket path, used instead of Server
	From        netip.AddrPort // source address; if invalid, the system chooses
	Transparent bool           // From may be a non-local address
	Header      []byte         // prepended to the first datagram, e.g. a PROXY protocol header

	Timeout   time.Duration // idle timeout, counting both directions
	Requests  int           // client datagrams per flow; 0 is unlimited
	Responses int           // responses expected per client datagram; the last ends the flow. -1 is unlimited

	UploadRate, DownloadRate int64 // bytes per second to and from the server; 0 is unlimited

	Owner Owner
}

// Owner receives the events of a flow, on the same goroutine as the Opener.
type Owner interface {
	// ShouldClose is called before a client datagram is sent. If it returns true, the flow ends and the datagram starts
	// a new one.
	ShouldClose() bool
	// OnReachable is called once per server, when it has responded or has not refused a datagram for a second.
	OnReachable()
	// NextServer returns another server to try after one fails before responding.
	NextServer(cause error) (Flow, bool)
	// OnClose is called once when the flow ends. err is nil on success, ErrTimeout, ErrEvicted, ErrClosed,
	// ErrClosedByOwner, or a socket error attributable to the last server.
	OnClose(c *Counts, err error)
}

// Reasons for a flow to end early.
var (
	ErrTimeout       = errors.New("the server has not answered in time")
	ErrEvicted       = errors.New("other clients need the place")
	ErrClosed        = errors.New("the listening socket is closed")
	ErrClosedByOwner = errors.New("the flow was ended by its owner")
)

// Volume counts datagrams and their bytes.
type Volume struct{ Datagrams, Bytes int64 }

func (v *Volume) add(bytes int) {
	v.Datagrams++
	v.Bytes += int64(bytes)
}

// Counts holds a flow's traffic statistics.
type Counts struct {
	Requests  Volume // from the client
	Responses Volume // from the server

	First, Last int64 // wire.Now of the first and last response; 0 if none
}

// flow is the state of an active Flow.
type flow struct {
	Flow
	Counts
	client    clientKey
	fd        int32  // -1 without a socket
	lastRound int    // Listener.round at the last read of responses
	attached  bool   // the client's next datagram belongs to this flow
	retryData []byte // the client's latest datagram, until a server responds; nil if over maxRetryBytes
	confirmAt int64  // when the server counts as reachable without a response; 0 after OnReachable

	uploadDue, downloadDue int64 // when the rate limits allow the next datagram

	list       *lruList
	prev, next *flow
	lastActive int64 // last datagram in either direction
}

// complete reports whether the flow expects no more datagrams. It detaches the client once that has sent its allowed
// number.
func (l *Listener) complete(f *flow) bool {
	if f.Flow.Requests > 0 {
		if f.Counts.Requests.Datagrams < int64(f.Flow.Requests) {
			return false
		}
		l.detachClient(f)
	}
	return f.Flow.Responses >= 0 && f.hasAllResponses()
}

func (f *flow) hasAllResponses() bool {
	return f.Flow.Responses < 0 || f.Counts.Responses.Datagrams >= int64(f.Flow.Responses)*f.Counts.Requests.Datagrams
}

// maxRetryBytes limits the total size of the datagrams saved for retries.
const maxRetryBytes = 64 << 20

// saveForRetry copies a datagram for the next server, replacing the previous one. An ICMP error does not say which
// datagram was refused, so only the latest is known to be undelivered.
func (l *Listener) saveForRetry(f *flow, data []byte) {
	if f.retryData == nil || len(data) > cap(f.retryData) {
		if l.dropRetryData(f); l.retryBytes+len(data) > maxRetryBytes {
			return
		}
		f.retryData = make([]byte, len(data))
		l.retryBytes += len(data)
	}
	f.retryData = append(f.retryData[:0], data...)
}

func (l *Listener) dropRetryData(f *flow) {
	l.retryBytes -= cap(f.retryData)
	f.retryData = nil
}

// icmpWait is how long an ICMP error may take to arrive.
const icmpWait = int64(time.Second)

func (f *flow) markReachable() {
	if f.confirmAt != 0 {
		f.confirmAt = 0
		f.Owner.OnReachable()
	}
}

// detachClient makes the client's next datagram start a new flow.
func (l *Listener) detachClient(f *flow) {
	if f.attached {
		delete(l.clients, f.client)
		f.attached = false
	}
}

// lruList holds the flows that share a timeout, least recently active first. Flows with only one client datagram are
// kept in a separate list.
type lruList struct {
	timeout     int64
	established bool
	root        flow // sentinel: next is the first flow, prev the last
}

func (f *flow) unlink() { f.prev.next, f.next.prev = f.next, f.prev }

// touch records activity and moves the flow to the end of its list.
func (l *Listener) touch(f *flow) {
	if established := f.Counts.Requests.Datagrams > 1; f.list == nil || f.list.established != established {
		if f.list != nil {
			f.unlink()
		}
		f.list = l.listFor(int64(f.Timeout), established)
	} else {
		f.unlink()
	}
	root := &f.list.root
	f.prev, f.next = root.prev, root
	f.prev.next, root.prev = f, f
	f.lastActive = l.now
}

func (l *Listener) listFor(timeout int64, established bool) *lruList {
	for _, q := range l.lists {
		if q.timeout == timeout && q.established == established {
			return q
		}
	}
	q := &lruList{timeout: timeout, established: established}
	q.root.prev, q.root.next = &q.root, &q.root
	l.lists = append(l.lists, q)
	return q
}

// first returns the least recently active flow, or nil.
func (q *lruList) first() *flow {
	if q.root.next == &q.root {
		return nil
	}
	return q.root.next
}

// evictOne closes one flow to make room, and reports whether there was one.
func (l *Listener) evictOne() bool {
	var victim *flow
	for _, q := range l.lists {
		f := q.first()
		if f != nil && (victim == nil || !q.established && victim.list.established || q.established == victim.list.established && f.lastActive < victim.lastActive) {
			victim = f
		}
	}
	if victim != nil {
		l.closeFlow(victim, ErrEvicted)
	}
	return victim != nil
}

// expire closes the flows that have timed out and schedules the next expiry.
func (l *Listener) expire() {
	l.nextExpiry = 0
	l.resumeThrottled()
	for _, q := range l.lists {
		for f := q.first(); f != nil; f = q.first() {
			if end := f.lastActive + q.timeout; end > l.now {
				l.wakeAt(end)
				break
			}
			if f.downloadDue > l.now && q.timeout > 0 { // idle only because of the rate limit
				l.touch(f)
				continue
			}
			var err error
			if !f.hasAllResponses() {
				err = ErrTimeout
			}
			l.closeFlow(f, err)
		}
	}
	if l.nextExpiry == 0 {
		l.setDeadline(time.Time{})
	}
}

// wakeAt schedules expire to run no later than end.
func (l *Listener) wakeAt(end int64) {
	if l.nextExpiry == 0 || end < l.nextExpiry {
		l.nextExpiry = end
		l.setDeadline(time.Now().Add(time.Duration(end - l.now)))
	}
}
