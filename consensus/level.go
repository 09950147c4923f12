package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// LevelError means that a change was not proposed because some nodes run binaries that cannot decode it and would have
// to stop applying the log. The change can be retried after they are upgraded.
type LevelError struct {
	Level uint16   `json:"level"` // feature level of the change
	Older []string `json:"older"` // names of the outdated nodes
}

// Error returns a message that names the outdated nodes.
func (e *LevelError) Error() string {
	return fmt.Sprintf("a change of level %d is not understood yet by %s; nothing was changed, try again when all nodes run the newer version", e.Level, strings.Join(e.Older, ", "))
}

// Level returns the cluster's feature level: the highest that all nodes support, ignoring removed nodes. Without any
// nodes it is the first level.
func (s *State) Level() uint16 {
	level := uint16(0)
	for _, n := range s.nodes.All() {
		if own := max(n.Level, levelFirst); !n.Removed && (level == 0 || own < level) {
			level = own
		}
	}
	return max(level, levelFirst)
}

// OutdatedNodes returns the nodes whose feature level is lower than that of another node.
func (s *State) OutdatedNodes() (list []NodeID) {
	newest := uint16(0)
	for _, n := range s.nodes.All() {
		if !n.Removed {
			newest = max(newest, n.Level)
		}
	}
	for id, n := range s.nodes.All() {
		if !n.Removed && n.Level < newest {
			list = append(list, id)
		}
	}
	return list
}

// checkLevel returns a *LevelError if a node does not support level. Servers that are not in the node table yet are
// assumed to support only the first level.
func (s *State) checkLevel(level uint16, servers []server) error {
	e := &LevelError{Level: level}
	if level > s.Level() {
		for _, n := range s.nodes.All() {
			if !n.Removed && n.Level < level {
				e.Older = append(e.Older, n.Name)
			}
		}
	}
	for _, at := range servers {
		if _, registered := s.nodes.Get(at.id); !registered && level > levelFirst {
			e.Older = append(e.Older, string(at.id))
		}
	}
	if e.Older == nil {
		return nil
	}
	return e
}

// checkCommandLevel checks cmd against the local state. The leader checks it again.
func (c *Consensus) checkCommandLevel(cmd Command) error {
	level, err := c.o.kinds.level(cmd.Change)
	if err != nil || cmd.Skippable || c.o.Stream == nil {
		return err
	}
	return c.State().checkLevel(level, nil)
}

// checkLevel is the leader's State.checkLevel. The leader must have applied all earlier terms first. A standalone node
// always passes.
func (i *instance) checkLevel(level uint16) error {
	switch {
	case i.o.Stream == nil || level <= levelFirst:
		return nil
	case i.readyTerm.Load() != i.raft.CurrentTerm():
		return errNoLeader
	}
	return i.fsm.state().checkLevel(level, i.servers())
}

// awaitRegistrations waits until every server is in the node table, which says what level it supports. In a new cluster
// that takes a moment.
func (c *Consensus) awaitRegistrations(ctx context.Context, i *instance) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.o.Timeouts.Heartbeat)
	defer cancel()
	for {
		changed, state := c.applied.changed.wait(), i.fsm.state()
		if !slices.ContainsFunc(i.servers(), func(s server) bool { _, registered := state.Node(s.id); return !registered }) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// allSupport reports whether all nodes support a change that the leader initiates. If not, the change is postponed.
func (i *instance) allSupport(c Change) bool {
	level, err := i.o.kinds.level(c)
	return err == nil && i.checkLevel(level) == nil
}

// checkEntry validates an entry before it is appended. It returns ErrDamaged or an error from checkLevel.
func (i *instance) checkEntry(entry []byte) error {
	h, _, err := decodeEnvelope(entry)
	if err != nil || h.flags&flagSkippable != 0 {
		return err
	}
	return i.checkLevel(h.level)
}
