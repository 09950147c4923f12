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

	"github.com/weir-lb/weir/internal/task"
)

const (
	handshakeTimeout = 5 * time.Second
	writeTimeout     = 10 * time.Second
	idleTimeout      = time.Minute
	ackTimeout       = 10 * time.Second
	maxQueuedFrames  = 64 // maximum version vector and pull request frames waiting to be written

	// Rate limit count messages are frequent and nothing waits for their acks, so an ack is delayed until ackDelay has
	// passed or maxUnackedBytes have arrived.
	ackDelay        = 5 * time.Second
	maxUnackedBytes = maxRateLimitQueueBytes / 4
)

// memberStream is one connection to a member. It has separate reader and writer goroutines, so that the two ends cannot
// deadlock on writes.
type memberStream struct {
	g           *Gossip
	conn        net.Conn
	reader      *bufio.Reader
	remoteHello streamHello
	sender      *memberSender   // nil if the remote member dialed this connection
	delayMeter  frameDelayMeter // accessed only by readLoop

	wakeWriter chan struct{}
	readerDone chan struct{}

	mu                   sync.Mutex
	queuedFrames         [][]byte
	pendingDeltaRequests map[nodeID]recordVersion // records that the member has requested: for each node, those after this version
	lastReceivedSeq      uint64
	lastAckedSeq         uint64
	unackedBytes         int // bytes received since the last ack
}

// newStream wraps conn and registers it for Close.
func (g *Gossip) newStream(conn net.Conn) *memberStream {
	s := &memberStream{
		g: g, conn: conn, reader: bufio.NewReaderSize(conn, 16<<10),
		wakeWriter: make(chan struct{}, 1), readerDone: make(chan struct{}),
	}
	g.mu.Lock()
	g.openStreams[s] = true
	g.mu.Unlock()
	if g.ctx.Err() != nil { // Gossip.Close has already run and did not see this stream
		conn.Close()
	}
	return s
}

// close closes the connection and unregisters it.
func (s *memberStream) close() {
	s.conn.Close()
	s.g.mu.Lock()
	delete(s.g.openStreams, s)
	s.g.mu.Unlock()
}

// acceptLoop serves inbound streams until Close.
func (g *Gossip) acceptLoop() {
	for {
		conn, err := g.opts.Stream.Accept()
		if err != nil {
			return
		}
		started := g.startGoroutine("gossip stream", func() {
			s := g.newStream(conn)
			defer s.close()
			if err := s.serverHandshake(); err != nil {
				g.logger.logRejection(&g.counters.malformedMessages, conn.RemoteAddr().String(), err.Error())
				return
			}
			if err := s.run(); errors.Is(err, errMalformed) || errors.Is(err, errOversized) {
				g.logger.logRejection(&g.counters.malformedMessages, conn.RemoteAddr().String(), "node "+s.remoteHello.id.String()+": "+err.Error())
			}
		})
		if !started {
			conn.Close()
		}
	}
}

// clientHandshake sends frameHello to the dialed member and reads its response.
func (s *memberStream) clientHandshake(id nodeID) (streamHello, error) {
	s.conn.SetDeadline(time.Now().Add(handshakeTimeout))
	defer s.conn.SetDeadline(time.Time{})
	if _, err := s.conn.Write(streamHello{id: s.g.selfID, bootCount: s.g.opts.Meta.Boot}.encode(frameHello)); err != nil {
		return streamHello{}, err
	}
	h, err := s.readHello(frameHelloResponse)
	if err == nil && h.id != id {
		err = fmt.Errorf("node ID mismatch: expected %s, got %s", id, h.id)
	}
	s.remoteHello = h
	return h, err
}

// serverHandshake reads the dialer's frameHello and sends the response.
func (s *memberStream) serverHandshake() error {
	s.conn.SetDeadline(time.Now().Add(handshakeTimeout))
	defer s.conn.SetDeadline(time.Time{})
	h, err := s.readHello(frameHello)
	if err != nil {
		return err
	}
	s.remoteHello = h
	s.lastAckedSeq = s.g.receivedSeqs.lastSeq(h.id, h.bootCount)
	s.lastReceivedSeq = s.lastAckedSeq
	_, err = s.conn.Write(streamHello{s.g.selfID, s.g.opts.Meta.Boot, s.lastAckedSeq}.encode(frameHelloResponse))
	return err
}

// readHello reads the remote node's identity and verifies it against the connection's authenticated ID.
func (s *memberStream) readHello(frame byte) (streamHello, error) {
	frameType, body, err := readFrame(s.reader)
	if err != nil {
		return streamHello{}, fmt.Errorf("read hello frame: %w", err)
	}
	h, err := decodeHello(body)
	if err != nil || frameType != frame || h.bootCount == 0 {
		return streamHello{}, fmt.Errorf("decode hello frame: %w", errMalformed)
	}
	if s.g.opts.RemoteNodeID != nil {
		if remoteID := s.g.opts.RemoteNodeID(s.conn); remoteID != h.id.String() {
			return streamHello{}, fmt.Errorf("node ID mismatch: authenticated as %s, but its hello frame has %s", remoteID, h.id)
		}
	}
	return h, nil
}

// run serves the stream until the connection closes. writeLoop closes an idle connection.
func (s *memberStream) run() error {
	var writer task.Group
	writer.Go(s.writeLoop)
	defer func() {
		close(s.readerDone)
		s.conn.Close()
		writer.Wait()
	}()
	return s.readLoop()
}

func (s *memberStream) readLoop() error {
	for {
		frameType, body, err := readFrame(s.reader)
		if err != nil {
			return err
		}
		if err := s.handleFrame(frameType, body); err != nil {
			return err
		}
	}
}

// handleFrame processes one frame. Unknown types come from newer versions and are ignored.
func (s *memberStream) handleFrame(frameType byte, body []byte) error {
	switch frameType {
	case frameVersionVector, framePullRequest:
		complete, versions, err := decodeVersionVector(body)
		if err != nil {
			return err
		}
		if frameType == frameVersionVector {
			s.g.onVersionVector(s, complete, versions)
		} else {
			s.g.onPullRequest(s, complete, versions)
		}
	case frameDelta:
		d, err := decodeDelta(body)
		if err != nil {
			return err
		}
		s.g.onDelta(d)
	case frameMessage:
		return s.handleMessage(body)
	case frameTimestamp:
		r := wireReader{unread: body}
		s.delayMeter.observe(time.Duration(r.uvarint())*time.Millisecond, time.Since(s.g.openedAt))
		return r.finish()
	case frameAck:
		r := wireReader{unread: body}
		seq := r.uvarint()
		if s.sender != nil && !r.failed {
			s.sender.g.counters.sessionsSent.Add(uint64(s.sender.queue.acknowledge(seq)))
		}
		return r.finish()
	}
	return nil
}

// handleMessage delivers a message, unless it is a duplicate, and schedules its ack.
func (s *memberStream) handleMessage(body []byte) error {
	r := wireReader{unread: body}
	seq := r.uvarint()
	kind := r.byte()
	if r.failed {
		return errMalformed
	}
	switch {
	case kind == messageKindRateLimitCounts && s.g.opts.OnRateLimitCounts != nil:
		zone, list, err := decodeRateLimitCounts(r.unread)
		if err != nil {
			return err
		}
		if seq > s.g.receivedSeqs.lastSeq(s.remoteHello.id, s.remoteHello.bootCount) {
			s.g.opts.OnRateLimitCounts(zone, list, s.delayMeter.lastDelay)
		}
	case kind == messageKindSessions:
		zone, list, err := DecodeSessions(r.unread, time.Now())
		if err != nil {
			return err
		}
		if seq > s.g.receivedSeqs.lastSeq(s.remoteHello.id, s.remoteHello.bootCount) && !s.g.dispatcher.queueSessions(zone, list) {
			return errors.New("receive queue for sticky sessions is full")
		}
	}
	s.g.receivedSeqs.accept(s.remoteHello.id, recordVersion{s.remoteHello.bootCount, seq})
	s.mu.Lock()
	s.lastReceivedSeq = seq
	first := s.unackedBytes == 0
	s.unackedBytes += len(body)
	ackNow := kind != messageKindRateLimitCounts || s.unackedBytes >= maxUnackedBytes
	s.mu.Unlock()
	if ackNow {
		notifyChan(s.wakeWriter)
	} else if first {
		time.AfterFunc(ackDelay, func() { notifyChan(s.wakeWriter) })
	}
	return nil
}

// send queues a frame for writing.
func (s *memberStream) send(frame []byte) {
	s.mu.Lock()
	if len(s.queuedFrames) < maxQueuedFrames {
		s.queuedFrames = append(s.queuedFrames, frame)
	}
	s.mu.Unlock()
	notifyChan(s.wakeWriter)
}

// sendDeltas schedules sending, for each node, its records after the given version.
func (s *memberStream) sendDeltas(after map[nodeID]recordVersion) {
	s.mu.Lock()
	if s.pendingDeltaRequests == nil {
		s.pendingDeltaRequests = map[nodeID]recordVersion{}
	}
	maps.Copy(s.pendingDeltaRequests, after)
	s.mu.Unlock()
	notifyChan(s.wakeWriter)
}

// writeLoop writes pending frames until the connection closes. The dialing end closes it after an idle timeout.
func (s *memberStream) writeLoop() {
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
		case <-s.wakeWriter:
			continue
		case <-s.readerDone:
			return
		case <-time.After(wait):
		}
		if s.sender != nil && time.Since(lastWrite) >= wait {
			return
		}
	}
}

// pendingFrames collects the frames to write now.
func (s *memberStream) pendingFrames() (frames [][]byte) {
	s.mu.Lock()
	frames = s.queuedFrames
	s.queuedFrames = nil
	deltasDue := s.pendingDeltaRequests
	s.pendingDeltaRequests = nil
	if s.lastReceivedSeq > s.lastAckedSeq {
		s.lastAckedSeq = s.lastReceivedSeq
		s.unackedBytes = 0
		frames = append(frames, finishFrame(binary.AppendUvarint(newFrame(frameAck), s.lastReceivedSeq)))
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
