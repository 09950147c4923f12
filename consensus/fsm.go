package consensus

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

// fsm implements raft.FSM on top of State. hashicorp/raft calls it from one goroutine at a time; state is safe for
// concurrent use.
type fsm struct {
	currentState  atomic.Pointer[state.State]
	failed        atomic.Bool
	tasks         *task.Supervisor
	onError       func(error) // called once with the error that stopped the FSM
	decodeCommand func([]byte) (state.Command, error)
	onState       func(*state.State) // optional; called with each new state
	history       *changeHistory     // optional; records applied changes
	onRestore     func(*state.State) // optional; called before onState for a restored snapshot
}

// errFSMStopped is the result of every entry after one that could not be applied.
var errFSMStopped = errors.New("state machine stopped at a Raft log entry that it could not apply")

// fsmTaskName identifies the FSM to the supervisor.
const fsmTaskName = "Raft state machine"

func (o *Options) newFSM(onError func(error)) *fsm {
	m := &fsm{onError: onError, tasks: o.Tasks, decodeCommand: o.decodeCommand}
	m.currentState.Store(&state.State{})
	return m
}

func (m *fsm) state() *state.State { return m.currentState.Load() }

// Apply applies one log entry. It returns a Result, or an error if the FSM has stopped. An entry that cannot be decoded or
// causes a panic stops the FSM instead of being skipped, because other nodes may have applied it.
func (m *fsm) Apply(l *raft.Log) any {
	if m.failed.Load() {
		return errFSMStopped
	}
	var result state.Result
	err := m.tasks.Run(fsmTaskName, func() (err error) {
		result, err = m.applyEntry(l)
		return err
	})
	if err != nil {
		return m.stop(fmt.Errorf("apply Raft log entry %d: %w", l.Index, err))
	}
	return result
}

func (m *fsm) applyEntry(l *raft.Log) (state.Result, error) {
	c, err := m.decodeCommand(l.Data)
	if err != nil {
		return state.Result{}, err
	}
	before := m.state()
	next, result := before.Apply(c, l.Index, l.AppendedAt)
	if m.history != nil {
		m.history.record(state.NewHistoryEntry(&c, l.Extensions, before, next, result))
	}
	m.setState(next)
	return result, nil
}

func (m *fsm) stop(err error) error {
	if m.failed.CompareAndSwap(false, true) {
		m.onError(err)
	}
	return err
}

// Snapshot captures only a pointer to the immutable state, so it does not delay applying the log. An FSM that has
// stopped at an undecodable entry returns an error, because a snapshot would let Raft compact entries that a newer
// binary could still apply.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if m.failed.Load() {
		return nil, errFSMStopped
	}
	return fsmSnapshot{m.state(), m.tasks}, nil
}

// Restore replaces the state with a snapshot, if the snapshot is intact.
func (m *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	if err := m.tasks.Run(fsmTaskName, func() error { return m.restoreFrom(r) }); err != nil {
		return m.stop(err)
	}
	return nil
}

func (m *fsm) restoreFrom(r io.Reader) error {
	s, err := state.ReadSnapshot(r)
	if err != nil {
		return err
	}
	if m.onRestore != nil {
		m.onRestore(s)
	}
	m.setState(s)
	return nil
}

func (m *fsm) setState(s *state.State) {
	m.currentState.Store(s)
	if m.onState != nil {
		m.onState(s)
	}
}

// fsmSnapshot implements raft.FSMSnapshot.
type fsmSnapshot struct {
	state *state.State
	tasks *task.Supervisor
}

// Persist writes the state to sink. On error it cancels the sink, so that a partial snapshot is never used.
func (c fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := c.tasks.Run("Raft snapshot", func() error { return c.state.WriteSnapshot(sink) }); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release does nothing. hashicorp/raft may call it without Persist.
func (fsmSnapshot) Release() {}
