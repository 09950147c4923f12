package gossip

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"
)

const (
	handshakeTimeout = 5 * time.Second
	writeTimeout     = 10 * time.Second
	idleTimeout      = time.Minute
	ackTimeout       = 10 * time.Second
	maxQueuedFrames  = 64 // vector and pull frames waiting to be written

	// Counts are frequent and nothing waits for their acks, so acks are delayed up to this time or this many bytes.
	ackDelay = 5 * time.Second
	ackBytes = maxCountQueueBytes / 4
)

// stream is one connection to a member. It has separate reader and writer goroutines, so that the two ends cannot
// deadlock on writes.
type stream struct {
	g      *Gossip
	conn   net.Conn
	in     *bufio.Reader
	remote hello
	sender *sender    // set if this end dialed
	delay  delayMeter // used by the reader only

	wake   chan struct{}
	broken chan struct{}

	mu           sync.Mutex
	queued       [][]byte
	deltasDue    map[nodeID]version // the versions after which deltas must be sent
	lastReceived uint64             // sequence number of the last message received
	lastAcked    uint64             // sequence number of the last message acknowledged
	unackedBytes int                // bytes of counts received since then
}

// newStream wraps conn and registers it for Close.
func (g *Gossip) newStream(conn net.Conn) *stream {
	s := &stream{
		g: g, conn: conn, in: bufio.NewReaderSize(conn, 16<<10),
		wake: make(chan struct{}, 1), broken: make(chan struct{}),
	}
	g.mu.Lock()
	g.streams[s] = true
	g.mu.Unlock()
	if g.ctx.Err() != nil { // Close has already run and missed it
		conn.Close()
	}
	return s
}

// close closes the connection and unregisters it.
func (s *stream) close() {
	s.conn.Close()
	s.g.mu.Lock()
	delete(s.g.streams, s)
	s.g.mu.Unlock()
}

// acceptLoop serves inbound streams until Close.
func (g *Gossip) acceptLoop() {
	for {
		conn, err := g.o.Stream.Accept()
		if err != nil {
			return
		}
		started := g.spawn(func() {
			s := g.newStream(conn)
			defer s.close()
			if err := s.serverHandshake(); err != nil {
				g.logger.reject(&g.counts.malformed, conn.RemoteAddr().String(), err.Error())
				return
			}
			if err := s.run(); errors.Is(err, errMalformed) || errors.Is(err, errOversized) {
				g.logger.reject(&g.counts.malformed, conn.RemoteAddr().String(), "node "+s.remote.id.String()+": "+err.Error())
			}
		})
		if !started {
			conn.Close()
		}
	}
}

// clientHandshake sends a hello to the dialed member and reads its welcome.
func (s *stream) clientHandshake(id nodeID) (hello, error) {
	s.conn.SetDeadline(time.Now().Add(handshakeTimeout))
	defer s.conn.SetDeadline(time.Time{})
	if _, err := s.conn.Write(hello{id: s.g.self, boot: s.g.o.Meta.Boot}.encode(frameHello)); err != nil {
		return hello{}, err
	}
	h, err := s.readHello(frameWelcome)
	if err == nil && h.id != id {
		err = fmt.Errorf("node %s is there", h.id)
	}
	s.remote = h
	return h, err
}

// serverHandshake reads the dialer's hello and sends a welcome.
func (s *stream) serverHandshake() error {
	s.conn.SetDeadline(time.Now().Add(handshakeTimeout))
	defer s.conn.SetDeadline(time.Time{})
	h, err := s.readHello(frameHello)
	if err != nil {
		return err
	}
	s.remote = h
	s.lastAcked = s.g.received.lastSeq(h.id, h.boot)
	s.lastReceived = s.lastAcked
	_, err = s.conn.Write(hello{s.g.self, s.g.o.Meta.Boot, s.lastAcked}.encode(frameWelcome))
	return err
}

// readHello reads the remote node's identity and verifies it against the connection's authenticated ID.
func (s *stream) readHello(frame byte) (hello, error) {
	frameType, body, err := readFrame(s.in)
	if err != nil {
		return hello{}, fmt.Errorf("no greeting: %w", err)
	}
	h, err := decodeHello(body)
	if err != nil || frameType != frame || h.boot == 0 {
		return hello{}, fmt.Errorf("greeting: %w", errMalformed)
	}
	if s.g.o.RemoteID != nil {
		if remoteID := s.g.o.RemoteID(s.conn); remoteID != h.id.String() {
			return hello{}, fmt.Errorf("node %s claims to be node %s", remoteID, h.id)
		}
	}
	return h, nil
}

// run serves the stream until the connection closes. The writer closes it when it is idle.
func (s *stream) run() error {
	var writer sync.WaitGroup
	writer.Go(s.writeLoop)
	err := s.readLoop()
	close(s.broken)
	s.conn.Close()
	writer.Wait()
	return err
}

func (s *stream) readLoop() error {
	for {
		frameType, body, err := readFrame(s.in)
		if err != nil {
			return err
		}
		if err := s.handleFrame(frameType, body); err != nil {
			return err
		}
	}
}

// handleFrame processes one frame. Unknown types come from newer versions and are ignored.
func (s *stream) handleFrame(frameType byte, body []byte) error {
	switch frameType {
	case frameVector, framePull:
		complete, versions, err := decodeVector(body)
		if err != nil {
			return err
		}
		if frameType == frameVector {
			s.g.onVector(s, complete, versions)
		} else {
			s.g.onPull(s, complete, versions)
		}
	case frameDelta:
		d, err := decodeDelta(body)
		if err != nil {
			return err
		}
		s.g.onDelta(d)
	case frameMessage:
		return s.handleMessage(body)
	case frameTime:
		r := reader{rest: body}
		s.delay.observe(time.Duration(r.uvarint())*time.Millisecond, time.Since(s.g.opened))
		return r.finish()
	case frameAck:
		r := reader{rest: body}
		if seq := r.uvarint(); s.sender != nil && !r.failed {
			s.sender.g.counts.sessionSent.Add(uint64(s.sender.queue.acknowledge(seq)))
		}
		return r.finish()
	}
	return nil
}

// handleMessage delivers a message, unless it is a duplicate, and schedules its ack.
func (s *stream) handleMessage(body []byte) error {
	r := reader{rest: body}
	seq, kind := r.uvarint(), r.byte()
	if r.failed {
		return errMalformed
	}
	switch {
	case kind == messageCounts && s.g.o.OnCounts != nil:
		zone, list, err := decodeCounts(r.rest)
		if err != nil {
			return err
		}
		if seq > s.g.received.lastSeq(s.remote.id, s.remote.boot) {
			s.g.o.OnCounts(zone, list, s.delay.last)
		}
	case kind == messageSessions:
		zone, list, err := DecodeSessions(r.rest, time.Now())
		if err != nil {
			return err
		}
		if seq > s.g.received.lastSeq(s.remote.id, s.remote.boot) && !s.g.dispatcher.queueSessions(zone, list) {
			return errors.New("sessions come faster than they can be taken in")
		}
	}
	s.g.received.accept(s.remote.id, version{s.remote.boot, seq})
	s.mu.Lock()
	s.lastReceived = seq
	first := s.unackedBytes == 0
	s.unackedBytes += len(body)
	ackNow := kind != messageCounts || s.unackedBytes >= ackBytes
	s.mu.Unlock()
	if ackNow {
		signal(s.wake)
	} else if first {
		time.AfterFunc(ackDelay, func() { signal(s.wake) })
	}
	return nil
}

// send queues a frame for writing.
func (s *stream) send(frame []byte) {
	s.mu.Lock()
	if len(s.queued) < maxQueuedFrames {
		s.queued = append(s.queued, frame)
	}
	s.mu.Unlock()
	signal(s.wake)
}

// sendDeltas schedules deltas of the records after the given versions.
func (s *stream) sendDeltas(after map[nodeID]version) {
	s.mu.Lock()
	if s.deltasDue == nil {
		s.deltasDue = map[nodeID]version{}
	}
	maps.Copy(s.deltasDue, after)
	s.mu.Unlock()
	signal(s.wake)
}

// writeLoop writes pending frames until the connection closes. The dialing end closes it after an idle timeout.
func (s *stream) writeLoop() {
	defer s.conn.Close()
	out := bufio.NewWriterSize(s.conn, maxDeltaSize)
	lastWrite := time.Now()
	for {
		frames := s.pendingFrames()
		if len(frames) > 0 {
			lastWrite = time.Now()
			s.conn.SetWriteDeadline(lastWrite.Add(writeTimeout))
			for _, f := range frames {
				out.Write(f) // Flush reports any error
			}
			if out.Flush() != nil {
				return
			}
			continue
		}
		wait := idleTimeout
		if s.sender != nil && s.sender.queue.hasUnacked() {
			wait = ackTimeout
		}
		select {
		case <-s.wake:
			continue
		case <-s.broken:
			return
		case <-time.After(wait):
		}
		if s.sender != nil && time.Since(lastWrite) >= wait {
			return
		}
	}
}

// pendingFrames collects the frames to write now.
func (s *stream) pendingFrames() (frames [][]byte) {
	s.mu.Lock()
	frames, s.queued = s.queued, nil
	deltasDue := s.deltasDue
	s.deltasDue = nil
	if s.lastReceived > s.lastAcked {
		s.lastAcked, s.unackedBytes = s.lastReceived, 0
		frames = append(frames, finishFrame(binary.AppendUvarint(newFrame(frameAck), s.lastReceived)))
	}
	s.mu.Unlock()
	var deltas [][]byte
	for id, after := range deltasDue {
		if d, ok := s.g.table.deltaSince(id, after); ok {
			deltas = append(deltas, deltaFrames(d)...)
		}
	}
	frames = append(deltas, frames...)
	if s.sender != nil {
		frames = append(frames, s.sender.pendingFrames()...)
	}
	return frames
}
