package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/consensus/state"
)

// FeatureLevelError means that a change was not proposed because some nodes run binaries that cannot decode it and would have
// to stop applying the log. The change can be retried after they are upgraded.
type FeatureLevelError struct {
	Level uint16   `json:"level"` // feature level (Raft command format version) that the change requires
	Nodes []string `json:"older"` // names of the outdated nodes
}

// Error returns a message that names the outdated nodes.
func (e *FeatureLevelError) Error() string {
	return fmt.Sprintf("the change requires feature level %d, which the weir version on %s does not support; "+
		"nothing was changed, upgrade all nodes and retry", e.Level, strings.Join(e.Nodes, ", "))
}

// checkFeatureLevel returns a *FeatureLevelError if a node's binary does not support the given feature level. Servers that are
// not in the node table yet are assumed to support only state.FeatureLevelBase.
func checkFeatureLevel(s *state.State, level uint16, servers []raftServer) error {
	if level == state.FeatureLevelDocuments && s.HasDocuments() {
		// Skip the check: once the state has a Document, outdated nodes cannot apply the log anyway, and they must not
		// block a configuration rollback or certificate renewal.
		return nil
	}
	e := &FeatureLevelError{Level: level}
	if level > s.FeatureLevel() {
		s.EachNode(func(_ state.NodeID, n state.Node) {
			if !n.Removed && n.Level < level {
				e.Nodes = append(e.Nodes, n.Name)
			}
		})
	}
	for _, at := range servers {
		if _, registered := s.Node(at.id); !registered && level > state.FeatureLevelBase {
			e.Nodes = append(e.Nodes, string(at.id))
		}
	}
	if e.Nodes == nil {
		return nil
	}
	return e
}

// checkCommandFeatureLevel returns an error if, according to the local state, some node's binary is too old to decode
// cmd. The leader checks again.
func (c *Consensus) checkCommandFeatureLevel(cmd state.Command) error {
	level, err := c.opts.codec.FeatureLevel(cmd.Change)
	if err != nil || cmd.SkipIfUnknown || c.opts.isStandalone() {
		return err
	}
	return checkFeatureLevel(c.State(), level, nil)
}

// checkFeatureLevel checks, on the leader, that all nodes support a feature level. The leader must first have applied
// the entries of all earlier terms. For a standalone node it always returns nil.
func (i *raftInstance) checkFeatureLevel(level uint16) error {
	switch {
	case i.opts.isStandalone() || level <= state.FeatureLevelBase:
		return nil
	case i.lastCaughtUpLeaderTerm.Load() != i.raft.CurrentTerm():
		return errNoLeader
	}
	return checkFeatureLevel(i.fsm.state(), level, i.servers())
}

// awaitNodeRegistrations waits until every Raft server has registered its feature level in the node table. In a new cluster
// that takes a moment.
func (c *Consensus) awaitNodeRegistrations(ctx context.Context, i *raftInstance) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.opts.Timeouts.Heartbeat)
	defer cancel()
	for {
		changed := c.appliedState.statePublished.wait()
		current := i.fsm.state()
		if !slices.ContainsFunc(i.servers(), func(s raftServer) bool { _, registered := current.Node(s.id); return !registered }) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// allNodesSupport reports whether every node's binary can decode c, a change that the leader initiates. If not, the
// leader postpones it.
func (i *raftInstance) allNodesSupport(c state.Change) bool {
	level, err := i.opts.codec.FeatureLevel(c)
	return err == nil && i.checkFeatureLevel(level) == nil
}

// checkEntryFeatureLevel validates an encoded command before it is appended to the Raft log. It returns ErrCorruptCommand or an
// error from checkFeatureLevel.
func (i *raftInstance) checkEntryFeatureLevel(entry []byte) error {
	level, err := state.RequiredFeatureLevel(entry)
	if err != nil {
		return err
	}
	return i.checkFeatureLevel(level)
}
