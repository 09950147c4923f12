package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
)

// leavingNodes tracks nodes that are stopping or about to be removed, with the boot count of the run that ends. Their
// votes are reassigned immediately. The zero value is ready to use.
type leavingNodes struct {
	mu      sync.Mutex
	boots   map[NodeID]uint64
	waiting map[NodeID]bool // still running until their votes are reassigned
}

func (l *leavingNodes) add(id NodeID, boot uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.boots == nil {
		l.boots, l.waiting = map[NodeID]uint64{}, map[NodeID]bool{}
	}
	l.boots[id], l.waiting[id] = boot, true
}

func (l *leavingNodes) doneWaiting(id NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, id)
}

// mark flags the nodes that are leaving and have not restarted since. A waiting node counts as alive, although it may
// already have stopped gossiping.
func (l *leavingNodes) mark(nodes []ServerHealth, s *State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range nodes {
		boot, announced := l.boots[nodes[i].ID]
		n, _ := s.Node(nodes[i].ID)
		nodes[i].Leaving = announced && n.Boot == boot
		nodes[i].Alive = nodes[i].Alive || l.waiting[nodes[i].ID]
	}
}

// handOffVote gives this stopping node's vote to a live non-voter, or to the next node that joins. A leader transfers
// leadership first.
func (c *Consensus) handOffVote() {
	e, _ := c.engine()
	i, ok := e.(*instance)
	if leader, _ := c.Leader(); !ok || c.o.Stream == nil || leader == "" || !i.isVoter(c.o.ID) || len(c.o.AliveNodes()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, 2*c.o.Timeouts.Heartbeat)
	defer cancel()
	if i.isLeader() {
		if _, err := c.TransferLeadership(ctx); err != nil {
			return // no other node can lead or take the vote
		}
	}
	_, _ = c.callLeader(ctx, rpcRequest{Kind: rpcRetire, Node: c.o.ID}, c.o.Timeouts.Heartbeat) // on failure this node stays a voter
}

func (i *instance) isVoter(id NodeID) bool { return slices.Contains(i.voters(), id) }

// voters returns the IDs of the voters. It is called for every heartbeat.
func (i *instance) voters() (list []NodeID) {
	for _, s := range i.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			list = append(list, NodeID(s.ID))
		}
	}
	return list
}

// promotionCandidates returns the live non-voters.
func (c *Consensus) promotionCandidates(i *instance) (list []server) {
	present := c.o.AliveNodes()
	for _, s := range i.servers() {
		n, known := i.fsm.state().Node(s.id)
		if _, alive := present[s.id]; alive && known && !n.Removed && !s.voter && s.id != c.o.ID {
			list = append(list, s)
		}
	}
	return list
}

// retire makes the leader reassign the vote of a leaving node. It returns when no step is left or ctx is done.
func (c *Consensus) retire(ctx context.Context, i *instance, id NodeID) {
	n, _ := i.fsm.state().Node(id)
	c.leaving.add(id, n.Boot)
	defer c.leaving.doneWaiting(id)
	for range 2 { // the first pass may have started before the node was marked
		passDone := c.dutiesDone.wait()
		c.changed.notify()
		select {
		case <-passDone:
		case <-ctx.Done():
			return
		}
	}
}

// precheck rejects an entry that is unsafe for reasons that the state machine cannot see. Otherwise it returns nil.
func (c *Consensus) precheck(ctx context.Context, i *instance, entry []byte) *Result {
	cmd, err := i.o.decode(entry)
	if err != nil || c.o.Stream == nil {
		return nil
	}
	switch change := cmd.Change.(type) {
	case *RemoveNode:
		return c.prepareRemoval(ctx, i, change)
	case *JoinNode:
		return c.rejectDuplicate(ctx, change)
	}
	return nil
}

// prepareRemoval reassigns the vote of a live voter that is to be removed. It rejects the removal if that would lose
// the quorum, which only a forced recovery could restore.
func (c *Consensus) prepareRemoval(ctx context.Context, i *instance, remove *RemoveNode) *Result {
	if _, alive := c.o.AliveNodes()[remove.ID]; !alive || !i.isVoter(remove.ID) {
		return nil // the quorum does not depend on it
	}
	c.retire(ctx, i, remove.ID)
	voters, present := 0, c.o.AliveNodes()
	var missing []NodeID
	for _, s := range i.servers() {
		if !s.voter || s.id == remove.ID {
			continue
		}
		voters++
		if _, alive := present[s.id]; !alive {
			missing = append(missing, s.id)
		}
	}
	if 2*len(missing) < voters {
		return nil
	}
	why := "no other node has a vote yet"
	if len(missing) > 0 {
		why = "of the other voters these are missing: " + strings.Join(c.nodeNames(missing), ", ")
	}
	return &Result{Code: Conflict, Reason: fmt.Sprintf("node %q is not removed: without it there would be no quorum; %s. Try again when they are back, or when another node has been there for %v", c.nodeNames([]NodeID{remove.ID})[0], why, promoteAfter)}
}
