package http2

// writeQueue holds the streams that are waiting to send, with one FIFO per urgency (RFC 9218). It is guarded by the
// connection's mutex.
type writeQueue struct {
	byUrgency [8][]*ServerStream
	n         int
}

// push appends s to the FIFO for its urgency, unless it is already queued.
func (q *writeQueue) push(s *ServerStream) {
	if s.queued {
		return
	}
	s.queued = true
	streams := &q.byUrgency[s.priority.Urgency]
	*streams = append(*streams, s)
	q.n++
}

func (q *writeQueue) remove(s *ServerStream) {
	if !s.queued {
		return
	}
	s.queued = false
	for u := range q.byUrgency {
		for i, other := range q.byUrgency[u] {
			if other == s {
				q.removeAt(u, i)
				return
			}
		}
	}
}

func (q *writeQueue) removeAt(u, i int) {
	streams := q.byUrgency[u]
	copy(streams[i:], streams[i+1:])
	streams[len(streams)-1] = nil
	q.byUrgency[u] = streams[:len(streams)-1]
	q.n--
}

// pop removes and returns the most urgent stream that can send, or nil. Headers can always be sent; DATA needs both the
// stream and the connection window.
func (q *writeQueue) pop(connWindowOpen bool) *ServerStream {
	for u := range q.byUrgency {
		for i, s := range q.byUrgency[u] {
			if connWindowOpen && s.send.Size() > 0 || s.headerPending {
				q.removeAt(u, i)
				s.queued = false
				return s
			}
		}
	}
	return nil
}
