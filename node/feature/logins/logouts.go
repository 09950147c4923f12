package logins

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/oidc"
)

// rpcLogout takes a JSON list of the keys of sessions that have ended.
const rpcLogout = "oidc-logout"

const (
	// logoutStepTimeout bounds each of a logout's two waits for the leader, after which it continues without a quorum.
	logoutStepTimeout = time.Second
	logoutPushTimeout = 500 * time.Millisecond
	maxKeysPerPush    = 5000
)

// logout is the end of one session, as a node remembers it.
type logout struct {
	at          time.Time
	isCommitted bool // this node has deleted the document, even if its own copy of the state does not show that
}

// logoutSet holds the sessions that have ended, but whose documents this node may still have or receive.
type logoutSet struct {
	mu    sync.Mutex                        // serializes changes
	byKey atomic.Pointer[map[string]logout] // replaced as a whole, so that requests read it without a lock
}

// all returns the set, which is read-only.
func (l *logoutSet) all() map[string]logout {
	if m := l.byKey.Load(); m != nil {
		return *m
	}
	return nil
}

func (l *logoutSet) has(key string) bool {
	_, ok := l.all()[key]
	return ok
}

func (l *logoutSet) change(edit func(map[string]logout)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := maps.Clone(l.all())
	if next == nil {
		next = map[string]logout{}
	}
	edit(next)
	l.byKey.Store(&next)
}

// rememberLogouts makes this node refuse sessions.
func (s *Service) rememberLogouts(keys []string, at time.Time) {
	s.logouts.change(func(m map[string]logout) {
		for _, key := range keys {
			if _, known := m[key]; !known && strings.HasPrefix(key, oidc.KeyPrefix) {
				m[key] = logout{at: at}
			}
		}
	})
	s.wakeCleanup()
}

// commitLogouts deletes the documents of sessions that rememberLogouts has got.
func (s *Service) commitLogouts(ctx context.Context, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, logoutStepTimeout)
	defer cancel()
	if err := s.deleteSessions(ctx, keys); err != nil {
		return err
	}
	s.logouts.change(func(m map[string]logout) {
		for _, key := range keys {
			m[key] = logout{at: m[key].at, isCommitted: true}
		}
	})
	return nil
}

// endLocally runs opEnd. It stores nothing unless a selected session exists.
func (s *Service) endLocally(ctx context.Context, selector *oidc.Selector) (response, error) {
	var catchUpErr error
	if selector.Key == "" || s.opts.Store.Revision(selector.Key) == 0 {
		limited, cancel := context.WithTimeout(ctx, logoutStepTimeout)
		defer cancel()
		catchUpErr = s.catchUp(limited)
	}
	var keys []string
	switch {
	case selector.Key == "":
		keys = s.index.find(selector)
	case s.opts.Store.Revision(selector.Key) != 0:
		keys = []string{selector.Key}
	}
	if len(keys) == 0 {
		return response{}, catchUpErr
	}
	s.rememberLogouts(keys, time.Now())
	var pushes task.Group
	defer pushes.Wait()
	for _, id := range s.opts.Cluster.OtherAliveNodes() {
		pushes.Go(func() { s.pushLogouts(ctx, id, keys) })
	}
	return response{NumEnded: len(keys), IsPending: s.commitLogouts(ctx, keys) != nil}, nil
}

// pushLogouts ignores errors: a node that misses a logout gets it from the log, or from its helper.
func (s *Service) pushLogouts(ctx context.Context, node string, keys []string) {
	ctx, cancel := context.WithTimeout(ctx, logoutPushTimeout)
	defer cancel()
	for batch := range slices.Chunk(keys, maxKeysPerPush) {
		body, _ := json.Marshal(batch) // cannot fail for strings
		_, _ = s.opts.Cluster.Call(ctx, node, rpcLogout, body)
	}
}

func (s *Service) handleLogoutRPC(_ context.Context, body []byte) ([]byte, error) {
	var keys []string
	if err := json.Unmarshal(body, &keys); err != nil {
		return nil, fmt.Errorf("decode OIDC logouts: %w", err)
	}
	s.rememberLogouts(keys, time.Now())
	return nil, nil
}
