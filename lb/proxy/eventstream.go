package proxy

import (
	"bytes"
	"errors"
	"net/http"
	"sync"

	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// eventStream is the protocol of a fetch whose response is a stream of server-sent events. On request, it completes the response
// between two events, as if the upstream had. The client then reconnects.
type eventStream struct {
	upstreamProtocol
	set       *websocket.Set
	isEncoded bool // the events are compressed, so their ends are unknown

	mu            sync.Mutex
	peerConn      peerStream // nil once it is released
	events        eventScanner
	closeDeadline int64 // from wire.Now; 0 until the stream is to be closed
	hasEnded      bool
}

// trackEventStream makes the response closable if it is an event stream that its client will reopen. The response to a POST, such as
// the output of a language model, is not: its client would take a part for the whole.
func (x *upstreamFetch) trackEventStream() {
	header := &x.r.UpstreamHeader
	if !x.isEventStream() || x.r.MethodID != request.MethodGet {
		return
	}
	if x.statusLine.Status != http.StatusOK || x.fetcher.webSockets == nil || x.peerConn == nil {
		return
	}
	encoding, _ := header.Get(request.HeaderContentEncoding)
	s := &eventStream{
		upstreamProtocol: x.proto,
		set:              x.fetcher.webSockets,
		isEncoded:        len(encoding) > 0 && !request.EqualFold(encoding, "identity"),
		peerConn:         x.peerConn,
	}
	x.proto = s
	s.set.Add(s, websocket.Route{Server: x.server()})
}

// CloseWebSocket implements websocket.Conn. An event that has begun may end first. If it has not after websocket.CloseTimeout, the next
// call cuts it off, and the client discards it.
func (s *eventStream) CloseWebSocket() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peerConn == nil {
		return
	}
	now := wire.Now()
	if s.closeDeadline == 0 {
		s.closeDeadline = now + int64(websocket.CloseTimeout)
	}
	if s.events.isBetweenEvents() || now >= s.closeDeadline {
		s.hasEnded = true
		s.peerConn.Interrupt()
	}
}

func (s *eventStream) nextChunk(x *upstreamFetch) ([]byte, error) {
	if s.isClosed() {
		if x.r.FetchOptions.IgnoreClientAbort { // a cache is storing the response, and must not take it for complete
			return nil, wire.ErrInterrupted
		}
		return nil, nil
	}
	chunk, err := s.upstreamProtocol.nextChunk(x)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.hasEnded:
		return nil, nil
	case s.isEncoded:
	case s.closeDeadline == 0:
		s.events.scan(chunk)
	default:
		chunk = chunk[:s.events.scanToEndOfEvent(chunk)]
		s.hasEnded = s.events.isBetweenEvents()
	}
	return chunk, err
}

func (s *eventStream) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasEnded
}

func (s *eventStream) fillReadBuffer(x *upstreamFetch) error {
	err := s.upstreamProtocol.fillReadBuffer(x)
	if errors.Is(err, wire.ErrInterrupted) && s.isClosed() {
		return nil
	}
	return err
}

func (s *eventStream) responseComplete(x *upstreamFetch) bool {
	return (s.isClosed() && !x.r.FetchOptions.IgnoreClientAbort) || s.upstreamProtocol.responseComplete(x)
}

func (s *eventStream) release(x *upstreamFetch, clean bool) {
	s.set.Remove(s)
	s.mu.Lock()
	s.peerConn = nil
	clean = clean && !s.hasEnded
	s.mu.Unlock()
	s.upstreamProtocol.release(x, clean)
}

// eventScanner finds the ends of the events in a text/event-stream. The zero value is at the start of one.
type eventScanner struct {
	isInLine  bool
	isInEvent bool // a line that is no comment has begun since the last empty line
	isAfterCR bool
}

func (e *eventScanner) isBetweenEvents() bool { return !e.isInLine && !e.isInEvent }

func (e *eventScanner) scan(p []byte) {
	if i := bytes.LastIndex(p, []byte("\n\n")); i >= 0 {
		*e = eventScanner{}
		p = p[i+len("\n\n"):]
	}
	for _, c := range p {
		e.scanByte(c)
	}
}

// scanToEndOfEvent scans p until it is between two events, and returns the length of that part.
func (e *eventScanner) scanToEndOfEvent(p []byte) int {
	for i, c := range p {
		if e.isBetweenEvents() && !(e.isAfterCR && c == '\n') {
			return i
		}
		e.scanByte(c)
	}
	return len(p)
}

func (e *eventScanner) scanByte(c byte) {
	switch {
	case c == '\n' && e.isAfterCR:
	case c == '\n' || c == '\r':
		e.isInEvent = e.isInEvent && e.isInLine
		e.isInLine = false
	case !e.isInLine:
		e.isInEvent = e.isInEvent || c != ':'
		e.isInLine = true
	}
	e.isAfterCR = c == '\r'
}
