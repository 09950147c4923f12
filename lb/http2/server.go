package http2

import (
	"sync"
	"time"
)

// A ServerTransport carries a ServerConn's output. Only one goroutine uses it at a time.
type ServerTransport interface {
	// TryWrite writes as much of p as it can without blocking and returns the number of bytes accepted.
	TryWrite(p []byte) (n int, err error)
	// Pending reports whether bytes accepted by TryWrite are still unsent.
	Pending() bool
	// Write sends any pending bytes and all of p. It may block, but must enforce a send timeout.
	Write(p []byte) error
}

// A Handler serves the requests of a ServerConn.
type Handler interface {
	// NewStream returns a stream with a fresh Request, or nil if no more requests are accepted.
	NewStream() *ServerStream
	// Serve serves the stream's request to completion. It runs on its own goroutine.
	Serve(s *ServerStream)
	// LimitsFor returns the header limits specific to authority, or nil. They are never looser than the connection's.
	LimitsFor(authority string) *Limits
	// Release takes back a stream, whether or not it was served.
	Release(s *ServerStream)
	// OnStreamError reports why a stream was reset before its request was served.
	OnStreamError(reason string)
	// SetActive is called when [State].Active changes. It must not block or call the connection.
	SetActive(active bool)
	// Wake interrupts the reader so that it rechecks the connection's state. It must not block.
	Wake()
}

// Limits holds the per-connection limits for clients. It is shared and never modified.
type Limits struct {
	MaxStreams       int   // concurrent streams
	Window           int32 // initial stream window in bytes, until the body is read
	HeaderSize       int   // request header size in bytes
	FieldSize        int   // size of one header field
	MaxFields        int   // number of fields
	AllowUnderscores bool  // accept "_" in names
	IgnoreInvalid    bool  // drop other invalid names
}

// A ServerConn is the server side of one connection. Receive and the methods marked as reader-only must be called from
// the reading goroutine. All others are safe for concurrent use.
type ServerConn struct {
	handler   Handler
	transport ServerTransport
	workers   *WorkerPool
	limits    Limits // as advertised to the client
	group     int    // index of its worker group

	// Owned by the reader.
	preface      int // bytes of the preface received
	sawSettings  bool
	framesRead   uint64 // a header block counts as one frame
	frames       FrameReader
	decoder      *Decoder
	block        headerBlock
	lastStreamID uint32 // highest stream ID opened
	flood        floodGuard

	mu           sync.Mutex
	peer         Settings
	encoder      Encoder
	send         SendWindow
	recv         RecvWindow
	ids          []uint32        // IDs of the open streams
	streams      []*ServerStream // parallel to ids
	recentResets [32]uint32      // ring of streams that the server reset recently
	resetCount   uint32          // total written to recentResets
	running      int             // running tasks, including those of closed streams
	output       output
	queue        writeQueue
	idleSince    time.Time // when the last task ended
	idleCond     sync.Cond // signaled when running drops to 0
	drainState   drainState
	nameBuf      []byte // scratch space for encoding headers
	valueBuf     []byte
	drainPing    [8]byte // payload of the PING that confirms the first GOAWAY
	err          error   // set once the connection has ended
}

// drainState is the stage of a graceful shutdown.
type drainState uint8

const (
	drainNone      drainState = iota
	drainPending              // starts at the client's first request
	drainAnnounced            // a GOAWAY with the maximum stream ID was sent
	drainFinal                // the final GOAWAY was sent
)

const (
	// connWindow is the connection receive window. It bounds the memory for all request bodies together.
	connWindow = 1 << 20
	// bodyWindow is the receive window of a stream whose body is being read.
	bodyWindow = 256 << 10
)

// NewServerConn returns the server side of a new connection. number is any value that varies between connections.
func NewServerConn(h Handler, w ServerTransport, workers *WorkerPool, l Limits, number uint64) *ServerConn {
	c := &ServerConn{
		handler: h, transport: w, workers: workers, limits: l, group: workerGroupIndex(number),
		peer: DefaultSettings(), send: NewSendWindow(65535), recv: NewRecvWindow(connWindow), idleSince: time.Now(),
		drainPing: [8]byte{'w', 'e', 'i', 'r', 'd', 'o', 'n', 'e'},
	}
	c.idleCond.L = &c.mu
	c.decoder = NewDecoder(4096, c.onField)
	dst := c.output.buf()
	dst = AppendSettings(dst,
		Setting{SettingMaxConcurrentStreams, uint32(l.MaxStreams)},
		Setting{SettingInitialWindowSize, uint32(l.Window)},
		Setting{SettingMaxHeaderListSize, uint32(l.HeaderSize)},
		Setting{SettingEnableConnectProtocol, 1},
		Setting{SettingNoRFC7540Priorities, 1},
	)
	c.output.commit(AppendWindowUpdate(dst, 0, connWindow-65535))
	return c
}

// Receive processes bytes from the client. An error is a *ConnError, which the caller must pass to Fail. Reader-only.
func (c *ServerConn) Receive(p []byte) error {
	if c.preface < len(Preface) {
		n := min(len(Preface)-c.preface, len(p))
		if string(p[:n]) != Preface[c.preface:c.preface+n] {
			return connError(ProtocolError, "invalid connection preface")
		}
		c.preface += n
		p = p[n:]
	}
	c.flood.tick(time.Now())
	for len(p) > 0 {
		h, payload, rest, ok, err := c.frames.Next(p)
		if err == nil && ok {
			err = c.handleFrame(&h, payload)
			if c.block.stream == 0 {
				c.framesRead++
			}
		}
		if err != nil {
			err = c.handleStreamError(err)
		}
		if err != nil || !ok {
			return err
		}
		p = rest
	}
	return nil
}

// handleStreamError resets the stream if err is a *StreamError. Other errors are returned unchanged.
func (c *ServerConn) handleStreamError(err error) error {
	e, ok := err.(*StreamError)
	if !ok {
		return err
	}
	c.mu.Lock()
	if s := c.findStream(e.Stream); s != nil {
		c.closeStream(s, err)
	}
	c.resetStream(e.Stream, e.Code)
	c.mu.Unlock()
	c.handler.OnStreamError(e.Error())
	if e.Code == RefusedStream {
		return c.flood.count(clientResets, 1) // streams that the client reset are still running
	}
	return c.flood.count(serverResets, 1)
}

// findStream returns the open stream with the given ID, or nil. c.mu must be held.
func (c *ServerConn) findStream(id uint32) *ServerStream {
	for i, other := range c.ids {
		if other == id {
			return c.streams[i]
		}
	}
	return nil
}

// removeStream removes s from the open streams. c.mu must be held.
func (c *ServerConn) removeStream(s *ServerStream) {
	for i, other := range c.ids {
		if other == s.id {
			end := len(c.ids) - 1
			c.ids[i], c.streams[i] = c.ids[end], c.streams[end]
			c.streams[end] = nil
			c.ids, c.streams = c.ids[:end], c.streams[:end]
			return
		}
	}
}

// closeStream closes s and fails its waiters with reason. c.mu must be held.
func (c *ServerConn) closeStream(s *ServerStream, reason error) {
	if s.err == nil {
		s.err = reason
	}
	s.recvEnd, s.sendEnd = true, true
	c.removeStream(s)
	c.queue.remove(s)
	s.sendBuf.clear()
	s.cond.Broadcast()
	for _, onClose := range s.onClose {
		onClose()
	}
	s.onClose = s.onClose[:0]
}

// resetStream queues a RST_STREAM frame. c.mu must be held.
func (c *ServerConn) resetStream(id uint32, code ErrorCode) {
	c.recordReset(id)
	c.output.commitControl(AppendRSTStream(c.output.buf(), id, code))
}

// recordReset records id for wasReset. c.mu must be held.
func (c *ServerConn) recordReset(id uint32) {
	c.recentResets[c.resetCount%uint32(len(c.recentResets))] = id
	c.resetCount++
}

// wasReset reports whether the server reset the stream recently, so that frames for it may still be in flight. c.mu
// must be held.
func (c *ServerConn) wasReset(id uint32) bool {
	for _, other := range c.recentResets {
		if other == id {
			return true
		}
	}
	return false
}
