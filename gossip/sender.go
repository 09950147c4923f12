package gossip

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	dialTimeout  = 3 * time.Second
	firstBackoff = 50 * time.Millisecond
	lastBackoff  = 2 * time.Second
	keptForDead  = time.Minute // what waits for a member that is dead; it may come back
)

// sender brings one member what waits for it: while there is something, it keeps a connection, and makes it anew when
// it breaks.
type sender struct {
	g     *Gossip
	id    nodeID
	queue sendQueue

	mu       sync.Mutex
	running  bool
	compares bool               // a complete vector is due
	told     map[nodeID]version // what the other end has been told of states, on the connection in use
	stream   *stream            // the connection in use
}

// sender finds the one of a member, or engages one.
func (g *Gossip) sender(id nodeID) *sender {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.senders[id]
	if s == nil {
		s = &sender{g: g, id: id}
		g.senders[id] = s
	}
	return s
}

// sendersTo finds those of members that are alive, given by their ids.
func (g *Gossip) sendersTo(names []string) (list []*sender) {
	for _, name := range names {
		id, err := parseID(name)
		if err == nil && id != g.self && g.members.alive(id) {
			list = append(list, g.sender(id))
		}
	}
	return list
}

// tendSenders lets go of senders whose member is gone for long, and has those go on whose member is back.
func (g *Gossip) tendSenders(now time.Time) {
	var back []*sender
	g.mu.Lock()
	for id, s := range g.senders {
		m, known := g.members.find(id)
		switch {
		case known && m.Alive:
			if s.queue.waits() {
				back = append(back, s)
			}
		case !known || now.Sub(m.Since) >= keptForDead:
			g.counts.sessionDrop.Add(uint64(s.queue.clear()))
			delete(g.senders, id)
		}
	}
	g.mu.Unlock()
	for _, s := range back {
		s.need()
	}
}

// compare has the member asked and told everything.
func (s *sender) compare() {
	s.mu.Lock()
	s.compares = true
	s.mu.Unlock()
	s.need()
}

// tell says how far states go, where that has changed since the last time.
func (s *sender) tell(vector map[nodeID]version) {
	s.mu.Lock()
	if s.stream == nil {
		s.compares = true
		s.mu.Unlock()
		s.need()
		return
	}
	changed := maps.Clone(vector)
	maps.DeleteFunc(changed, func(id nodeID, m version) bool { return s.told[id] == m })
	maps.Copy(s.told, changed)
	t := s.stream
	s.mu.Unlock()
	if len(changed) > 0 {
		t.send(vectorFrame(frameVector, false, changed))
	}
}

// need makes sure that there is a connection, or one in the making, and that it looks what there is to do.
func (s *sender) need() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != nil {
		signal(s.stream.wake)
	}
	if !s.running {
		s.running = s.g.launch(s.run)
	}
}

// run connects as long as there is something to bring.
func (s *sender) run() {
	backoff := firstBackoff
	for {
		began := time.Now()
		err := s.connect()
		s.mu.Lock()
		due := s.compares || s.queue.waits()
		if !due || s.g.ctx.Err() != nil || !s.g.members.alive(s.id) {
			s.running = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		if err != nil {
			s.g.logger.tell("info", "connect"+s.id.String(), "gossip: stream to node "+s.id.String()+": "+err.Error()+"; it is tried again")
		}
		if time.Since(began) > lastBackoff {
			backoff = firstBackoff
		}
		select {
		case <-time.After(backoff):
		case <-s.g.ctx.Done():
		}
		backoff = min(2*backoff, lastBackoff)
	}
}

// connect makes a connection and uses it until it breaks or has been idle.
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
	defer t.end()
	welcome, err := t.greet(s.id)
	if err != nil {
		return err
	}
	s.g.counts.sessionSent.Add(uint64(s.queue.resume(welcome.last)))
	t.send(s.g.timestamp()) // the baseline for the delay of counts that have waited in the queue
	s.mu.Lock()
	t.sender, s.stream, s.told = s, t, map[nodeID]version{}
	s.mu.Unlock()
	err = t.run()
	s.mu.Lock()
	s.stream = nil
	s.mu.Unlock()
	return err
}

// due returns frames that wait for the member, for the connection in use.
func (s *sender) due() (frames [][]byte) {
	s.mu.Lock()
	compares := s.compares
	s.compares = false
	s.mu.Unlock()
	if compares {
		vector := s.g.vector()
		frames = append(frames, vectorFrame(frameVector, true, vector))
		s.mu.Lock()
		maps.Copy(s.told, vector)
		s.mu.Unlock()
	}
	return append(frames, s.queue.take()...)
}
