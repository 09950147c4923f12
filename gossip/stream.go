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
	greetTimeout = 5 * time.Second
	writeTimeout = 10 * time.Second
	idleLimit    = time.Minute
	ackTimeout   = 10 * time.Second
	answersLimit = 64 // vectors and pulls that wait to be written

	// Counts come often, and nobody waits until they are acknowledged: that is put off for so long, or up to so many bytes.
	ackPause = 5 * time.Second
	ackBytes = countsWaiting / 4
)

// stream is one connection with a member: its frames are read by one goroutine and written by another, so that neither
// end waits for the other to read.
type stream struct {
	g      *Gossip
	conn   net.Conn
	in     *bufio.Reader
	other  hello
	sender *sender    // if this end dialed
	delay  delayMeter // used by the reader only

	wake   chan struct{}
	broken chan struct{}

	mu      sync.Mutex
	answers [][]byte
	gives   map[nodeID]version // deltas that are due, after these versions
	ack     uint64             // the last message that came
	acked   uint64             // the last one that was acknowledged
	unacked int                // bytes of counts that came since
}

// newStream takes over a connection.
func (g *Gossip) newStream(conn net.Conn) *stream {
	s := &stream{
		g: g, conn: conn, in: bufio.NewReaderSize(conn, 16<<10),
		wake: make(chan struct{}, 1), broken: make(chan struct{}),
	}
	g.mu.Lock()
	g.streams[s] = true
	g.mu.Unlock()
	if g.ctx.Err() != nil { // Close has not seen it
		conn.Close()
	}
	return s
}

// end gives the connection up.
func (s *stream) end() {
	s.conn.Close()
	s.g.mu.Lock()
	delete(s.g.streams, s)
	s.g.mu.Unlock()
}

// accept welcomes those who dial, until Close.
func (g *Gossip) accept() {
	for {
		conn, err := g.o.Stream.Accept()
		if err != nil {
			return
		}
		welcomed := g.launch(func() {
			s := g.newStream(conn)
			defer s.end()
			if err := s.welcome(); err != nil {
				g.logger.refuse(&g.counts.malformed, conn.RemoteAddr().String(), err.Error())
				return
			}
			if err := s.run(); errors.Is(err, errMalformed) || errors.Is(err, errOversized) {
				g.logger.refuse(&g.counts.malformed, conn.RemoteAddr().String(), "node "+s.other.id.String()+": "+err.Error())
			}
		})
		if !welcomed {
			conn.Close()
		}
	}
}

// greet says hello to the member that was dialed.
func (s *stream) greet(id nodeID) (hello, error) {
	s.conn.SetDeadline(time.Now().Add(greetTimeout))
	defer s.conn.SetDeadline(time.Time{})
	if _, err := s.conn.Write(hello{id: s.g.self, boot: s.g.o.Meta.Boot}.encode(frameHello)); err != nil {
		return hello{}, err
	}
	h, err := s.meet(frameWelcome)
	if err == nil && h.id != id {
		err = fmt.Errorf("node %s is there", h.id)
	}
	s.other = h
	return h, err
}

// welcome answers the hello of the one who dialed.
func (s *stream) welcome() error {
	s.conn.SetDeadline(time.Now().Add(greetTimeout))
	defer s.conn.SetDeadline(time.Time{})
	h, err := s.meet(frameHello)
	if err != nil {
		return err
	}
	s.other = h
	s.acked = s.g.received.lastOf(h.id, h.boot)
	s.ack = s.acked
	_, err = s.conn.Write(hello{s.g.self, s.g.o.Meta.Boot, s.acked}.encode(frameWelcome))
	return err
}

// meet reads who is at the other end, and compares with what the connection knows of it.
func (s *stream) meet(frame byte) (hello, error) {
	what, body, err := readFrame(s.in)
	if err != nil {
		return hello{}, fmt.Errorf("no greeting: %w", err)
	}
	h, err := decodeHello(body)
	if err != nil || what != frame || h.boot == 0 {
		return hello{}, fmt.Errorf("greeting: %w", errMalformed)
	}
	if s.g.o.Who != nil {
		if who := s.g.o.Who(s.conn); who != h.id.String() {
			return hello{}, fmt.Errorf("node %s claims to be node %s", who, h.id)
		}
	}
	return h, nil
}

// run reads until the connection ends, which the writer does when it has been idle.
func (s *stream) run() error {
	var writer sync.WaitGroup
	writer.Go(s.write)
	err := s.read()
	close(s.broken)
	s.conn.Close()
	writer.Wait()
	return err
}

func (s *stream) read() error {
	for {
		what, body, err := readFrame(s.in)
		if err != nil {
			return err
		}
		if err := s.frame(what, body); err != nil {
			return err
		}
	}
}

// frame does what one asks for. Those of unknown kinds are from newer programs, and passed over.
func (s *stream) frame(what byte, body []byte) error {
	switch what {
	case frameVector, framePull:
		complete, versions, err := decodeVector(body)
		if err != nil {
			return err
		}
		if what == frameVector {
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
		return s.message(body)
	case frameTime:
		r := reader{rest: body}
		s.delay.observe(time.Duration(r.uvarint())*time.Millisecond, time.Since(s.g.opened))
		return r.done()
	case frameAck:
		r := reader{rest: body}
		if seq := r.uvarint(); s.sender != nil && !r.bad {
			s.sender.g.counts.sessionSent.Add(uint64(s.sender.queue.acknowledge(seq)))
		}
		return r.done()
	}
	return nil
}

// message takes in one that was sent to this node.
func (s *stream) message(body []byte) error {
	r := reader{rest: body}
	seq, kind := r.uvarint(), r.byte()
	if r.bad {
		return errMalformed
	}
	switch {
	case kind == messageCounts && s.g.o.OnCounts != nil:
		zone, list, err := decodeCounts(r.rest)
		if err != nil {
			return err
		}
		if seq > s.g.received.lastOf(s.other.id, s.other.boot) {
			s.g.o.OnCounts(zone, list, s.delay.last)
		}
	case kind == messageSessions:
		zone, list, err := DecodeSessions(r.rest, time.Now())
		if err != nil {
			return err
		}
		if seq > s.g.received.lastOf(s.other.id, s.other.boot) && !s.g.out.learned(zone, list) {
			return errors.New("sessions come faster than they can be taken in")
		}
	}
	s.g.received.accept(s.other.id, version{s.other.boot, seq})
	s.mu.Lock()
	s.ack = seq
	first := s.unacked == 0
	s.unacked += len(body)
	now := kind != messageCounts || s.unacked >= ackBytes
	s.mu.Unlock()
	if now {
		signal(s.wake)
	} else if first {
		time.AfterFunc(ackPause, func() { signal(s.wake) })
	}
	return nil
}

// send has a frame written.
func (s *stream) send(frame []byte) {
	s.mu.Lock()
	if len(s.answers) < answersLimit {
		s.answers = append(s.answers, frame)
	}
	s.mu.Unlock()
	signal(s.wake)
}

// give has deltas written.
func (s *stream) give(after map[nodeID]version) {
	s.mu.Lock()
	if s.gives == nil {
		s.gives = map[nodeID]version{}
	}
	maps.Copy(s.gives, after)
	s.mu.Unlock()
	signal(s.wake)
}

// write writes what there is, until the connection ends. An end that dialed closes it when nothing has been written
// for a while.
func (s *stream) write() {
	defer s.conn.Close()
	out := bufio.NewWriterSize(s.conn, deltaLimit)
	idle := time.Now()
	for {
		frames := s.due()
		if len(frames) > 0 {
			idle = time.Now()
			s.conn.SetWriteDeadline(idle.Add(writeTimeout))
			for _, f := range frames {
				out.Write(f) // an error stays for Flush
			}
			if out.Flush() != nil {
				return
			}
			continue
		}
		wait := idleLimit
		if s.sender != nil && s.sender.queue.waits() {
			wait = ackTimeout
		}
		select {
		case <-s.wake:
			continue
		case <-s.broken:
			return
		case <-time.After(wait):
		}
		if s.sender != nil && time.Since(idle) >= wait {
			return
		}
	}
}

// due gathers what is to be written now.
func (s *stream) due() (frames [][]byte) {
	s.mu.Lock()
	frames, s.answers = s.answers, nil
	gives := s.gives
	s.gives = nil
	if s.ack > s.acked {
		s.acked, s.unacked = s.ack, 0
		frames = append(frames, seal(binary.AppendUvarint(frame(frameAck), s.ack)))
	}
	s.mu.Unlock()
	var deltas [][]byte
	for id, after := range gives {
		if d, some := s.g.table.since(id, after); some {
			deltas = append(deltas, deltaFrames(d)...)
		}
	}
	frames = append(deltas, frames...)
	if s.sender != nil {
		frames = append(frames, s.sender.due()...)
	}
	return frames
}
