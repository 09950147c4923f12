package request

import (
	"bytes"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/wire"
)

const (
	numWaitShards = 32
	// maxEndedWaitsPerShard bounds the memory between two calls of VisitServerWaits. The monitor needs only samples.
	maxEndedWaitsPerShard = 32
)

// WaitList holds the requests that have had to wait, so that they can be seen before they end. The zero value is ready to use, and all
// methods are safe for concurrent use.
type WaitList struct{ shards [numWaitShards]waitShard }

type waitShard struct {
	mu    sync.Mutex
	logs  []*waitLog
	ended []activity.ServerWait
	_     [8]byte // pads the struct to a cache line
}

// WaitingRequest describes a request that has not ended. Its slices point into the request, and are valid only during a visit.
type WaitingRequest struct {
	ID, Method, Host, URI, Client []byte
	Route                         *stats.Series
	Start                         time.Time
	Cause                         WaitCause // of the current wait
	Since                         int64     // when the current wait began, on the wire.Now clock
}

// serverWait describes the current wait, if it is a long one for a connection or a response header.
func (w *WaitingRequest) serverWait(now int64) (activity.ServerWait, bool) {
	duration := time.Duration(now - w.Since)
	isConnecting := w.Cause.Stage == activity.StageConnect
	if duration < activity.LongWait || (!isConnecting && w.Cause.Stage != activity.StageResponseHeader) {
		return activity.ServerWait{}, false
	}
	return activity.ServerWait{
		Upstream:     w.Cause.Upstream,
		Addr:         w.Cause.Addr,
		Server:       w.Route.Name,
		Location:     w.Route.Location,
		Path:         activity.PathIDOf(w.Route.Name, stats.PathOf(w.URI)),
		IsConnecting: isConnecting,
		HasQuery:     bytes.IndexByte(w.URI, '?') >= 0,
		Duration:     duration,
	}, true
}

func (list *WaitList) add(l *waitLog, spread uint64) {
	s := &list.shards[spread%numWaitShards]
	s.mu.Lock()
	defer s.mu.Unlock()
	l.shard = s
	l.index = len(s.logs)
	s.logs = append(s.logs, l)
}

func (s *waitShard) remove(l *waitLog) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.logs) - 1
	s.logs[l.index] = s.logs[last]
	s.logs[l.index].index = l.index
	s.logs[last] = nil
	s.logs = s.logs[:last]
}

// addEnded needs s.mu.
func (s *waitShard) addEnded(w activity.ServerWait) {
	if len(s.ended) < maxEndedWaitsPerShard {
		s.ended = append(s.ended, w)
	}
}

func (list *WaitList) eachShard(f func(*waitShard)) {
	for i := range list.shards {
		s := &list.shards[i]
		func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			f(s)
		}()
	}
}

// VisitRequests calls visit for each request that began at least activity.LongWait ago, and now waits. visit must not block.
func (list *WaitList) VisitRequests(visit func(*WaitingRequest)) {
	beganBy := time.Now().Add(-activity.LongWait)
	var w WaitingRequest
	list.eachShard(func(s *waitShard) {
		for _, l := range s.logs {
			w = l.state
			if w.Cause.Stage == "" {
				w.Cause = l.sending
				w.Since = l.sendingSince
			}
			if w.Cause.Stage != "" && !w.Start.After(beganBy) {
				visit(&w)
			}
		}
	})
}

// VisitServerWaits calls visit for the current waits, and for samples of those that have ended since the previous call. visit must not
// block.
func (list *WaitList) VisitServerWaits(visit func(activity.ServerWait)) {
	now := wire.Now()
	list.eachShard(func(s *waitShard) {
		for _, w := range s.ended {
			visit(w)
		}
		clear(s.ended)
		s.ended = s.ended[:0]
		for _, l := range s.logs {
			if w, ok := l.state.serverWait(now); ok {
				visit(w)
			}
		}
	})
}
