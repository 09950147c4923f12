package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
)

// A standalone node is the only voter of its Raft log, so every stored entry is committed. It has no leader to fetch a
// lost log from, and repairs the log by itself.

// standaloneAddr is a standalone node's address in the Raft configuration.
const standaloneAddr = "alone"

// errClusterData means that a standalone node was started with the data directory of a cluster member. Making it the only
// voter would fork the cluster's log.
var errClusterData = errors.New(`the data directory belongs to a cluster, but the configuration has no "cluster" block`)

func (o *Options) isStandalone() bool { return o.RaftStreams == nil }

// setStandaloneCallbacks describes a standalone node as one that finds and reaches no other, so that code written for a
// cluster needs no special case.
func (o *Options) setStandaloneCallbacks() {
	self := o.ID
	o.DiscoveryAddrs = func() []string { return nil }
	o.AliveNodeAppliedIndexes = func() map[state.NodeID]uint64 { return map[state.NodeID]uint64{self: 0} }
	o.SendRPC = func(context.Context, string, []byte) ([]byte, error) {
		return nil, &NotDeliveredError{Err: errors.New("this node is standalone")}
	}
}

// hasLatestStateWhileStopped reports whether reads can be served although Raft is stopped for the given reason. No other
// node can change a standalone node's state, so a failing disk does not prevent a backup, for example.
func (c *Consensus) hasLatestStateWhileStopped(reason error) bool {
	return c.opts.isStandalone() && reason != errStarting && reason != errClosed && !isPermanentError(reason)
}

// isOnlyVoter reports whether the log's configuration lets this node elect itself.
func (c *Consensus) isOnlyVoter(l *storedLog) bool {
	voters := slices.DeleteFunc(slices.Clone(l.servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	return len(voters) == 1 && state.NodeID(voters[0].ID) == c.opts.ID
}

// readStandaloneLog reads the stored log. It returns errClusterData if that has other voters.
func (c *Consensus) readStandaloneLog() (*storedLog, error) {
	l, err := c.opts.readStoredLog()
	if err != nil || c.isOnlyVoter(l) || len(l.servers) == 0 {
		return l, err
	}
	if len(l.servers) > 1 || l.servers[0].Address != standaloneAddr || c.State().Cluster().ID != "" {
		return nil, errClusterData
	}
	return l, nil // this node wrote the log under an identity that it has lost since
}

// replay makes the log's last state the node's, unless the node has a newer one.
func (c *Consensus) replay(l *storedLog) (err error) {
	m := c.opts.newFSM(func(stopped error) { err = stopped })
	m.history = &c.appliedState.history
	if l.snapshot != nil {
		s, err := l.snapshot.decode()
		if err != nil {
			return err
		}
		m.setState(s)
	}
	for i := range l.entries {
		m.Apply(&l.entries[i])
	}
	c.appliedState.update(m.state())
	return err
}

// replayWithoutRaft applies the log on a disk that Raft cannot write to. The last known good state may lack the latest
// changes: the disk can fill before it is saved.
func (c *Consensus) replayWithoutRaft() error {
	if err := c.opts.checkStore(); err != nil {
		return err
	}
	l, err := c.readStandaloneLog()
	if err != nil {
		return err
	}
	return c.replay(l)
}

// repairStandaloneLog replaces a log that Raft could open, but not continue correctly. It saves the latest state as the
// last known good one, from which recoverLog then starts a new log.
func (c *Consensus) repairStandaloneLog() error {
	l, err := c.readStandaloneLog()
	if err != nil {
		return err
	}
	var problem string
	switch {
	case !l.hasStore && l.snapshot == nil:
		return nil
	case !l.hasStore:
		problem = "has lost its entries"
	case l.lastIndex < c.State().Index():
		problem = "is older than the last known good state"
	case len(l.servers) == 0:
		problem = "was never initialized"
	case !c.isOnlyVoter(l):
		problem = "was written under another node ID"
	default:
		return nil
	}
	if err := c.replay(l); err != nil {
		return err
	}
	if err := c.saveLastGood(c.lastGood.writeBase); err != nil {
		return err
	}
	to, err := c.opts.quarantine(c.opts.raftDir())
	if err != nil {
		return err
	}
	c.opts.Log.Warn(fmt.Sprintf("the Raft log %s; moved it to %s, and continuing with the latest state in a new log", problem, to))
	return nil
}
