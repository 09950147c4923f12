// Package logins stores the sessions of auth_oidc as replicated documents, which package lb/oidc has encrypted.
//
// A node that follows the Raft log reads its own copy. Any other node, and an old process after an upgrade, passes each operation to
// one that does (remote.go), and falls back to its own copy if there is none. A logout is also sent directly to all reachable nodes,
// which remember it until the session's document is gone (logouts.go), so that it needs no quorum.
package logins

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/internal/memo"
	"github.com/weir-lb/weir/node/store"
)

// Cluster is the part of cluster.Cluster that a Service needs.
type Cluster interface {
	SelfCapabilities() capability.Set
	Capabilities(id string) capability.Set
	OtherAliveNodes() []string
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
	HandleMembersOnly(method string, h func(ctx context.Context, body []byte) ([]byte, error))
}

// Primary is the process that runs Raft on this node, which after an upgrade is not the old process.
type Primary interface {
	IsReplica() bool
	// ForwardLoginRequest has the primary call HandleReplicaRequest.
	ForwardLoginRequest(ctx context.Context, body []byte) ([]byte, error)
}

// Options connects a Service to its node.
type Options struct {
	Store   *store.Store
	Cluster Cluster
	Primary Primary
	OIDC    *oidc.Service
	Files   *durable.Dir
	Log     *errorlog.Logger
	Tasks   *task.Supervisor
}

// Service implements oidc.Store and admin.Feature.
type Service struct {
	admin.BaseFeature
	opts       Options
	started    time.Time
	index      sessionIndex
	logouts    logoutSet
	logoutFile *durable.File[savedLogouts]
	wake       chan struct{} // wakes the cleanup

	followsUntil atomic.Int64 // see followsLog; a duration since started
	helpers      memo.Value[[]string]
	helperFailed atomic.Bool // see readFromHelper
	isProbing    atomic.Bool

	syncTurn   chan struct{} // held during catchUp
	syncedFrom time.Time     // when the last successful catchUp began; guarded by syncTurn
}

// New returns a Service, and makes it the store of o.OIDC. The cluster must not be open yet.
func New(o Options) *Service {
	s := &Service{opts: o, started: time.Now(), wake: make(chan struct{}, 1), syncTurn: make(chan struct{}, 1)}
	s.index.documents = o.Store
	s.logoutFile = newLogoutFile(o)
	o.OIDC.SetStore(s)
	o.Cluster.HandleMembersOnly(rpcSession, s.handleSessionRPC)
	o.Cluster.HandleMembersOnly(rpcLogout, s.handleLogoutRPC)
	return s
}

func sessionDocument(key string) store.Document[oidc.Record] {
	return store.Document[oidc.Record]{
		Key:       key,
		Version:   1,
		WrapError: func(_ string, err error) error { return fmt.Errorf("cannot read the stored session: %w", err) },
	}
}

// Get implements oidc.Store.
func (s *Service) Get(key string, known uint64) (oidc.Entry, error) {
	if !s.followsLog() && !s.logouts.has(key) {
		if resp, ok := s.readFromHelper(request{Op: opGet, Key: key, Entry: oidc.Entry{Revision: known}}); ok {
			return resp.Entry, nil
		}
	}
	return s.getLocal(key, known)
}

// GetLatest implements oidc.Store.
func (s *Service) GetLatest(ctx context.Context, key string) (oidc.Entry, error) {
	if s.logouts.has(key) {
		return oidc.Entry{}, nil
	}
	resp, err := s.do(ctx, request{Op: opGetLatest, Key: key})
	return resp.Entry, err
}

// Put implements oidc.Store.
func (s *Service) Put(ctx context.Context, key string, e oidc.Entry, capacity int64) (revision uint64, err error) {
	resp, err := s.doOnce(ctx, request{Op: opPut, Key: key, Entry: e, Capacity: capacity})
	return resp.Entry.Revision, err
}

// End implements oidc.Store.
func (s *Service) End(ctx context.Context, selector oidc.Selector) (int, error) {
	resp, err := s.do(ctx, request{Op: opEnd, Selector: selector})
	if resp.IsPending {
		err = oidc.ErrEndPending
	}
	return resp.NumEnded, err
}

func (s *Service) getLocal(key string, known uint64) (e oidc.Entry, err error) {
	switch revision := s.opts.Store.Revision(key); {
	case revision == 0 || s.logouts.has(key):
		return e, nil
	case revision == known:
		return oidc.Entry{Revision: known}, nil
	}
	e.Record, e.Revision, err = sessionDocument(key).Read(s.opts.Store)
	return e, err
}

func (s *Service) putLocal(ctx context.Context, key string, e oidc.Entry, capacity int64) (revision uint64, err error) {
	revision, err = s.opts.Store.Write(ctx, sessionDocument(key).Put(&e.Record).If(e.Revision))
	if err != nil {
		return 0, err
	}
	if victims := s.index.selectVictims(key, capacity); len(victims) > 0 {
		s.opts.Log.Logf(errorlog.Warn, 0, `the store of OIDC sessions is full; ending %d sessions; enlarge it with "session_store"`, len(victims))
		_ = s.deleteSessions(ctx, victims) // the next write tries again
	}
	return revision, nil
}

func (s *Service) deleteSessions(ctx context.Context, keys []string) error {
	writes := make([]store.Write, len(keys))
	for i, key := range keys {
		writes[i] = sessionDocument(key).Delete()
	}
	for _, group := range store.SplitWrites(writes) {
		if _, err := s.opts.Store.Write(ctx, group...); err != nil {
			return err
		}
	}
	return nil
}

// catchUp waits until this node has every change that was acknowledged before the call. Concurrent callers share one question to
// the leader, because anyone can cause one with a made-up cookie.
func (s *Service) catchUp(ctx context.Context) error {
	called := time.Now()
	select {
	case s.syncTurn <- struct{}{}:
		defer func() { <-s.syncTurn }()
	case <-ctx.Done():
		return errors.New("the leader has not responded in time; the cluster may have no quorum")
	}
	if s.syncedFrom.After(called) {
		return nil
	}
	began := time.Now()
	if err := s.opts.Store.Sync(ctx); err != nil {
		return err
	}
	s.syncedFrom = began
	return nil
}

// ConfigChanged implements admin.ConfigListener.
func (s *Service) ConfigChanged(*config.Config) { s.wakeCleanup() }

func (s *Service) wakeCleanup() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// refreshStopTimeout is how long a stopping process waits for its refreshes. The provider has 10 seconds to respond, and the
// systemd unit kills the process after 15.
const refreshStopTimeout = 12 * time.Second

// Controllers implements admin.Feature.
func (s *Service) Controllers() []admin.Controller {
	finishRefreshes := func(ctx context.Context) {
		<-ctx.Done()
		s.opts.OIDC.Stop(refreshStopTimeout) // the cluster is still open
	}
	return []admin.Controller{
		{Name: "OIDC refresh", Run: finishRefreshes},
		{Name: "OIDC session cleanup", Run: s.runCleanup, PrimaryOnly: true},
	}
}
