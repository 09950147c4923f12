// Package storetest provides stores on an in-memory log, for tests.
package storetest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// Log is a replicated log in memory. Each write is applied on all its nodes at once.
type Log struct {
	Leader   atomic.Int32 // index of the node that is the leader, counting NewNode calls from 0
	NoQuorum atomic.Bool  // makes writes and Sync fail

	t      testing.TB
	state  atomic.Pointer[state.State]
	mu     sync.Mutex
	stores []*store.Store

	cutOff sync.Map // the last *state.State of each node that is cut off, by index
}

// NewLog returns an empty log.
func NewLog(t testing.TB) *Log {
	l := &Log{t: t}
	l.state.Store(&state.State{})
	return l
}

// New returns the store of a standalone node.
func New(t testing.TB) *store.Store { return NewLog(t).NewNode(nil) }

// NewNode adds a node with the given configured secret, which may be nil, and returns its store.
func (l *Log) NewNode(secret *transport.Secret) *store.Store {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := store.New(node{l, int32(len(l.stores))}, secret, func(error) {})
	l.stores = append(l.stores, s)
	s.OnState(l.State())
	return s
}

// State returns the current state.
func (l *Log) State() *state.State { return l.state.Load() }

// Context returns the context of the test.
func (l *Log) Context() context.Context { return l.t.Context() }

// Sync returns an error if l.NoQuorum is set.
func (l *Log) Sync(context.Context) error {
	if l.NoQuorum.Load() {
		return errors.New("no quorum")
	}
	return nil
}

// Propose encodes, decodes and applies a command.
func (l *Log) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	entry, err := cmd.Encode()
	if err == nil {
		cmd, err = state.Decode(entry)
	}
	err = errors.Join(err, l.Sync(ctx))
	if err != nil {
		return state.Result{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	next, result := l.State().Apply(cmd, l.State().Index()+1, time.Now())
	l.state.Store(next)
	for i, s := range l.stores {
		s.OnState(node{l, int32(i)}.State())
	}
	return result, nil
}

// CutOff keeps later writes from the node with the given index, until the returned function is called.
func (l *Log) CutOff(index int) (reconnect func()) {
	l.cutOff.Store(int32(index), l.State())
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.cutOff.Delete(int32(index))
		l.stores[index].OnState(l.State())
	}
}

type node struct {
	*Log
	index int32
}

func (n node) State() *state.State {
	if last, isCutOff := n.cutOff.Load(n.index); isCutOff {
		return last.(*state.State)
	}
	return n.Log.State()
}

func (n node) IsLeader() bool { return n.Leader.Load() == n.index }

func (node) Tasks() *task.Supervisor { return nil }
