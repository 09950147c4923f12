package http2

import "slices"

// writeQueue holds the streams that are waiting to send, with one FIFO per urgency (RFC 9218). It is guarded by the
// connection's mutex.
type writeQueue struct {
	byUrgency  [8][]*ServerStream
	numStreams int
}

// push appends s to the FIFO for its urgency, unless it is already queued.
func (q *writeQueue) push(s *ServerStream) {
	if s.inWriteQueue {
		return
	}
	s.inWriteQueue = true
	streams := &q.byUrgency[s.Priority.Urgency]
	*streams = append(*streams, s)
	q.numStreams++
}

func (q *writeQueue) remove(s *ServerStream) {
	if !s.inWriteQueue {
		return
	}
	s.inWriteQueue = false
	for u := range q.byUrgency {
		if i := slices.Index(q.byUrgency[u], s); i >= 0 {
			q.removeAt(u, i)
			return
		}
	}
}

func (q *writeQueue) removeAt(u, i int) {
	q.byUrgency[u] = slices.Delete(q.byUrgency[u], i, i+1)
	q.numStreams--
}

// pop removes and returns the most urgent stream that can send, or nil. Headers can always be sent; DATA needs both the
// stream and the connection window.
func (q *writeQueue) pop(connWindowOpen bool) *ServerStream {
	for u := range q.byUrgency {
		for i, s := range q.byUrgency[u] {
			if (connWindowOpen && s.sendWindow.Size() > 0) || s.waitingToSendHeader {
				q.removeAt(u, i)
				s.inWriteQueue = false
				return s
			}
		}
	}
	return nil
}
