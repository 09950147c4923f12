package gossip

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	dialTimeout  = 3 * time.Second
	minBackoff   = 50 * time.Millisecond
	maxBackoff   = 2 * time.Second
	deadQueueTTL = time.Minute // how long a dead member's queue is kept, in case it returns
)

// sender delivers queued data to one member. While data is pending it keeps a connection open, and reconnects if that
// breaks.
type sender struct {
	g     *Gossip
	id    nodeID
	queue sendQueue

	mu         sync.Mutex
	running    bool
	syncDue    bool               // a complete vector must be sent
	sentVector map[nodeID]version // the versions sent on the current connection
	stream     *stream            // the current connection
}

// senderFor returns the sender for a member, creating it if necessary.
func (g *Gossip) senderFor(id nodeID) *sender {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.senders[id]
	if s == nil {
		s = &sender{g: g, id: id}
		g.senders[id] = s
	}
	return s
}

// sendersTo returns the senders for the live members among the given IDs.
func (g *Gossip) sendersTo(names []string) (list []*sender) {
	for _, name := range names {
		id, err := parseID(name)
		if err == nil && id != g.self && g.members.isAlive(id) {
			list = append(list, g.senderFor(id))
		}
	}
	return list
}

// maintainSenders drops the senders of long-dead members, and restarts those whose member has returned.
func (g *Gossip) maintainSenders(now time.Time) {
	var resumable []*sender
	g.mu.Lock()
	for id, s := range g.senders {
		m, known := g.members.find(id)
		switch {
		case known && m.Alive:
			if s.queue.hasUnacked() {
				resumable = append(resumable, s)
			}
		case !known || now.Sub(m.Since) >= deadQueueTTL:
			g.counts.sessionDrop.Add(uint64(s.queue.clear()))
			delete(g.senders, id)
		}
	}
	g.mu.Unlock()
	for _, s := range resumable {
		s.ensureRunning()
	}
}

// requestSync schedules a full anti-entropy exchange with the member.
func (s *sender) requestSync() {
	s.mu.Lock()
	s.syncDue = true
	s.mu.Unlock()
	s.ensureRunning()
}

// pushVector sends the versions that have changed since the last push.
func (s *sender) pushVector(vector map[nodeID]version) {
	s.mu.Lock()
	if s.stream == nil {
		s.syncDue = true
		s.mu.Unlock()
		s.ensureRunning()
		return
	}
	changed := maps.Clone(vector)
	maps.DeleteFunc(changed, func(id nodeID, m version) bool { return s.sentVector[id] == m })
	maps.Copy(s.sentVector, changed)
	t := s.stream
	s.mu.Unlock()
	if len(changed) > 0 {
		t.send(vectorFrame(frameVector, false, changed))
	}
}

// ensureRunning wakes the current connection's writer, and starts the sender's goroutine if it is not running.
func (s *sender) ensureRunning() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != nil {
		signal(s.stream.wake)
	}
	if !s.running {
		s.running = s.g.spawn(s.run)
	}
}

// run connects and reconnects, with backoff, while data is pending.
func (s *sender) run() {
	backoff := minBackoff
	for {
		began := time.Now()
		err := s.connect()
		s.mu.Lock()
		pending := s.syncDue || s.queue.hasUnacked()
		if !pending || s.g.ctx.Err() != nil || !s.g.members.isAlive(s.id) {
			s.running = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		if err != nil {
			s.g.logger.logLimited("info", "connect"+s.id.String(), "gossip: stream to node "+s.id.String()+": "+err.Error()+"; it is tried again")
		}
		if time.Since(began) > maxBackoff {
			backoff = minBackoff
		}
		select {
		case <-time.After(backoff):
		case <-s.g.ctx.Done():
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// connect dials the member and serves the connection until it breaks or goes idle.
func (s *sender) connect() error {
	m, known := s.g.members.find(s.id)
	if !known || !m.Alive || m.Link == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.g.ctx, dialTimeout)
	defer cancel()
	conn, err := s.g.o.Stream.Dial(ctx, m.Link)
	if err != nil {
		return err
	}
	t := s.g.newStream(conn)
	defer t.close()
	welcome, err := t.clientHandshake(s.id)
	if err != nil {
		return err
	}
	s.g.counts.sessionSent.Add(uint64(s.queue.resume(welcome.last)))
	t.send(s.g.timestamp()) // the baseline for the delay of counts that have waited in the queue
	s.mu.Lock()
	t.sender, s.stream, s.sentVector = s, t, map[nodeID]version{}
	s.mu.Unlock()
	err = t.run()
	s.mu.Lock()
	s.stream = nil
	s.mu.Unlock()
	return err
}

// pendingFrames returns the frames to send next on the current connection.
func (s *sender) pendingFrames() (frames [][]byte) {
	s.mu.Lock()
	syncDue := s.syncDue
	s.syncDue = false
	s.mu.Unlock()
	if syncDue {
		vector := s.g.vector()
		frames = append(frames, vectorFrame(frameVector, true, vector))
		s.mu.Lock()
		maps.Copy(s.sentVector, vector)
		s.mu.Unlock()
	}
	return append(frames, s.queue.nextFrames()...)
}
