package datagram

import (
	"errors"
	"net/netip"
	"time"
)

// Opener knows where a client's datagrams are to go. It is asked by the goroutine that serves all clients of a listening socket,
// and must not wait; see Newcomer.Aside.
type Opener interface {
	// Open is told of a client without a flow. Where it gives none it may give an answer of our own; nil is none.
	Open(n *Newcomer) (f Flow, answer []byte, ok bool)
}

// Flow says where the datagrams of one client go, and until when.
type Flow struct {
	Server      netip.AddrPort
	Path        string         // of a unix socket, in its place
	From        netip.AddrPort // of ours; invalid: as the system chooses
	Transparent bool           // From may be an address of another machine
	Head        []byte         // put in front of the first datagram, as the header of the PROXY protocol is

	Timeout   time.Duration // without a datagram in either direction
	Requests  int           // datagrams after which the client's next one begins another flow; 0: none does
	Responses int           // datagrams that answer each of the client's; the flow ends with the last. -1: any number

	UploadRate, DownloadRate int64 // in bytes a second, to the server and back; 0: any

	Owner Owner
}

// Owner is who has opened a flow. It is called by the same goroutine as the Opener.
type Owner interface {
	// Over tells, before a datagram of the client is sent, that its flow shall end; the datagram begins another.
	Over() bool
	// Reached is called once for each server: when it has answered, or has refused nothing for a second.
	Reached()
	// Next is asked for another server when one fails before it has answered.
	Next(why error) (Flow, bool)
	// Ended is told once how the flow ended: nil where all was well, ErrSilent, ErrFull, ErrClosed, ErrOver, or the error of its
	// socket, for which the last server is to blame.
	Ended(c *Counts, err error)
}

// Why flows end before their time.
var (
	ErrSilent = errors.New("the server has not answered in time")
	ErrFull   = errors.New("other clients need the place")
	ErrClosed = errors.New("the listening socket is closed")
	ErrOver   = errors.New("the flow was ended by its owner")
)

// Volume is an amount of datagrams, and of the bytes in them.
type Volume struct{ Datagrams, Bytes int64 }

func (v *Volume) add(bytes int) {
	v.Datagrams++
	v.Bytes += int64(bytes)
}

// Counts tell what went through a flow.
type Counts struct {
	Requests  Volume // of the client
	Responses Volume // of the server

	First, Last int64 // when the server's came, by wire.Now; 0: none did
}

// flow is a Flow at work.
type flow struct {
	Flow
	Counts
	client client
	fd     int32  // -1: it has none
	turn   int    // of the listener, when replies were taken last
	bound  bool   // the client's next datagram belongs here
	latest []byte // the client's latest datagram, until a server has answered; nil: there was no room for it
	trial  int64  // when the server counts as reached even without an answer; 0: Owner.Reached has been called

	uploadDue, downloadDue int64 // when the rates allow the next datagram

	queue      *queue
	prev, next *flow
	last       int64 // a datagram in either direction
}

// complete tells whether nothing more is expected. It lets the client go when it has sent all that may.
func (l *Listener) complete(f *flow) bool {
	if f.Flow.Requests > 0 {
		if f.Counts.Requests.Datagrams < int64(f.Flow.Requests) {
			return false
		}
		l.release(f)
	}
	return f.Flow.Responses >= 0 && f.answered()
}

func (f *flow) answered() bool {
	return f.Flow.Responses < 0 || f.Counts.Responses.Datagrams >= int64(f.Flow.Responses)*f.Counts.Requests.Datagrams
}

// mostKept bounds the bytes of datagrams that are kept for another server.
const mostKept = 64 << 20

// keep copies a datagram for the next server, in place of the one before. An ICMP error does not say which datagram was refused,
// so only the latest is known not to have been delivered.
func (l *Listener) keep(f *flow, data []byte) {
	if f.latest == nil || len(data) > cap(f.latest) {
		if l.forget(f); l.kept+len(data) > mostKept {
			return
		}
		f.latest = make([]byte, len(data))
		l.kept += len(data)
	}
	f.latest = append(f.latest[:0], data...)
}

func (l *Listener) forget(f *flow) {
	l.kept -= cap(f.latest)
	f.latest = nil
}

// trialTime is how long an ICMP error may take to arrive.
const trialTime = int64(time.Second)

func (f *flow) reached() {
	if f.trial != 0 {
		f.trial = 0
		f.Owner.Reached()
	}
}

// release lets the client begin another flow.
func (l *Listener) release(f *flow) {
	if f.bound {
		delete(l.clients, f.client)
		f.bound = false
	}
}

// queue holds flows of one timeout, the one that was silent for longest first. Those with a single datagram of the client have
// one of their own.
type queue struct {
	timeout int64
	known   bool
	ends    flow // whose next is the first flow, and whose prev is the last
}

func (f *flow) leave() { f.prev.next, f.next.prev = f.next, f.prev }

// touch notes a datagram, which puts the flow last in its queue.
func (l *Listener) touch(f *flow) {
	if known := f.Counts.Requests.Datagrams > 1; f.queue == nil || f.queue.known != known {
		if f.queue != nil {
			f.leave()
		}
		f.queue = l.queueOf(int64(f.Timeout), known)
	} else {
		f.leave()
	}
	ends := &f.queue.ends
	f.prev, f.next = ends.prev, ends
	f.prev.next, ends.prev = f, f
	f.last = l.now
}

func (l *Listener) queueOf(timeout int64, known bool) *queue {
	for _, q := range l.queues {
		if q.timeout == timeout && q.known == known {
			return q
		}
	}
	q := &queue{timeout: timeout, known: known}
	q.ends.prev, q.ends.next = &q.ends, &q.ends
	l.queues = append(l.queues, q)
	return q
}

// first is the flow of a queue that was silent for longest, or nil.
func (q *queue) first() *flow {
	if q.ends.next == &q.ends {
		return nil
	}
	return q.ends.next
}

// makeRoom ends a flow for another, and reports whether there was one.
func (l *Listener) makeRoom() bool {
	var out *flow
	for _, q := range l.queues {
		f := q.first()
		if f != nil && (out == nil || !q.known && out.queue.known || q.known == out.queue.known && f.last < out.last) {
			out = f
		}
	}
	if out != nil {
		l.end(out, ErrFull)
	}
	return out != nil
}

// expire ends the flows that were silent for too long, and sees to it that the next such is noticed.
func (l *Listener) expire() {
	l.due = 0
	l.resume()
	for _, q := range l.queues {
		for f := q.first(); f != nil; f = q.first() {
			if end := f.last + q.timeout; end > l.now {
				l.wakeAt(end)
				break
			}
			if f.downloadDue > l.now && q.timeout > 0 { // it is not silent by itself
				l.touch(f)
				continue
			}
			var err error
			if !f.answered() {
				err = ErrSilent
			}
			l.end(f, err)
		}
	}
	if l.due == 0 {
		l.setDeadline(time.Time{})
	}
}

// wakeAt makes expire be called at a time, if nothing does before.
func (l *Listener) wakeAt(end int64) {
	if l.due == 0 || end < l.due {
		l.due = end
		l.setDeadline(time.Now().Add(time.Duration(end - l.now)))
	}
}
