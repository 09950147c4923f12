package purge

import (
	"context"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/store"
)

// Purge is the removal of a key from a cache zone. A key that ends in "*" is a prefix.
type Purge struct {
	Zone string `json:"zone"`
	Key  []byte `json:"key"` // not a string, because keys need not be UTF-8
}

// Store is the part of store.Store that holds the purge log.
type Store interface {
	Get(key string) (data []byte, revision uint64, err error)
	Write(ctx context.Context, writes ...store.Write) (revision uint64, err error)
	Changed() <-chan struct{}
	Sync(ctx context.Context) error
}

// Options holds the dependencies of a Service.
type Options struct {
	SelfID string // this node's ID
	Files  *durable.Dir
	Store  Store
	// OtherNodeIDs returns the IDs of all other members, whether or not they are reachable.
	OtherNodeIDs func() []string
	// HasUnlistedNodes reports whether OtherNodeIDs may omit members. It may be nil.
	HasUnlistedNodes func() bool
	// CallNode passes body to HandleRPC on another node.
	CallNode func(ctx context.Context, node string, body []byte) error
	// PurgeLocalCache purges this node's cache. It fails for a zone that the node has not loaded.
	PurgeLocalCache func(Purge) error
	// SyncLocalCache waits until purges that PurgeLocalCache has applied are on disk. It may be nil.
	SyncLocalCache func([]Purge) error
	Tasks          *task.Supervisor
	Log            *errorlog.Logger
}

// Service sends this node's purges to the others, and applies theirs. It is safe for concurrent use.
type Service struct {
	opts          Options
	wakeSender    chan struct{}
	wakeCommitter chan struct{}

	queueMu      task.SlowMutex
	unsentPurges batch // purge requests that have not been sent
	running      bool

	commitMu task.SlowMutex // serializes flushOutbox
	applyMu  task.SlowMutex // serializes CatchUp

	file *durable.File[savedState]

	mu              sync.Mutex
	persistentState savedState
	unsaved         bool                    // persistentState has changed since it was passed to file
	lastWarnings    [numWarningKinds]string // the last warning logged, indexed by warningKind
}

// New returns a Service that has not been started.
func New(o Options) *Service {
	return &Service{
		opts:          o,
		wakeSender:    make(chan struct{}, 1),
		wakeCommitter: make(chan struct{}, 1),
		file:          durable.NewFile[savedState](o.Files, stateFile, formatVersion),
	}
}

// Start loads the saved purge state and runs the background goroutines with spawn. They end with ctx, and Start may
// then be called again. The caller must keep the data directory locked until they have ended.
func (s *Service) Start(ctx context.Context, spawn func(func())) {
	s.open()
	for _, loop := range []func(context.Context){s.runSender, s.runLogSyncLoop} {
		spawn(func() {
			loop(ctx)
			s.saveStateBeforeExit()
		})
	}
}

// open loads the saved state and lets Enqueue accept purges, unless that has been done since the sender last stopped.
func (s *Service) open() {
	s.queueMu.Lock()
	defer s.queueMu.Unlock()
	if !s.running {
		s.loadStateFile()
		s.running = true
	}
}

// commitRetryInterval is the delay between attempts to commit missed purges to the purge log.
const commitRetryInterval = time.Second

// runLogSyncLoop applies new entries of the replicated purge log, and commits to it the purges that other nodes have missed. It also
// retries the deferred purges and saves the state file.
func (s *Service) runLogSyncLoop(ctx context.Context) {
	var retryDeferred <-chan time.Time
	for ctx.Err() == nil {
		changed := s.opts.Store.Changed()
		s.CatchUp()
		var retry <-chan time.Time
		if s.flushOutbox(ctx) != nil {
			s.resendOutbox(ctx)
			retry = time.After(commitRetryInterval)
		}
		s.saveState()
		if retryDeferred == nil && len(s.Deferred()) > 0 {
			retryDeferred = time.After(deferredRetryInterval)
		}
		select {
		case <-changed:
		case <-s.wakeCommitter:
		case <-retry:
		case <-retryDeferred:
			retryDeferred = nil
			s.RetryDeferred()
		case <-ctx.Done():
		}
	}
}

// warningKind identifies a warning that may repeat.
type warningKind int

const (
	warnCommitFailed warningKind = iota
	warnReadFailed
	warnSaveFailed
	warnPurgeFailed
	numWarningKinds
)

// warnOnce logs err unless it is nil or equals the previous error of its kind.
func (s *Service) warnOnce(kind warningKind, what string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if text != "" && text != s.lastWarnings[kind] {
		s.opts.Log.Logf(errorlog.Warn, 0, "cache purge: %s: %s", what, text)
	}
	s.lastWarnings[kind] = text
}

// notify signals a channel of capacity 1 without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
