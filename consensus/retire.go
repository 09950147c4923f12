package consensus

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/tick"
)

// leavingNodes tracks nodes that are stopping or about to be removed, so that other nodes replace them as voters
// immediately. It records each node's start count, to detect a restart. The zero value is ready to use.
type leavingNodes struct {
	mu                  sync.Mutex
	bootCounts          map[state.NodeID]uint64
	awaitingReplacement map[state.NodeID]bool // leaving voters that keep running until another node has been promoted in their place
}

func (l *leavingNodes) add(id state.NodeID, boot uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bootCounts == nil {
		l.bootCounts = map[state.NodeID]uint64{}
		l.awaitingReplacement = map[state.NodeID]bool{}
	}
	l.bootCounts[id] = boot
	l.awaitingReplacement[id] = true
}

func (l *leavingNodes) stopAwaitingReplacement(id state.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.awaitingReplacement, id)
}

// markLeaving sets Leaving on the nodes that are stopping or being removed, unless they have restarted since. A voter
// that waits to be replaced is also marked Alive, although it may have stopped gossiping.
func (l *leavingNodes) markLeaving(nodes []raftServerHealth, s *state.State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range nodes {
		boot, announced := l.bootCounts[nodes[i].ID]
		n, _ := s.Node(nodes[i].ID)
		nodes[i].Leaving = announced && n.Boot == boot
		nodes[i].Alive = nodes[i].Alive || l.awaitingReplacement[nodes[i].ID]
	}
}

// requestVoterReplacement asks the leader to replace this stopping node as a voter with a live non-voter, or with the next node
// that joins. A leader transfers leadership first.
func (c *Consensus) requestVoterReplacement() {
	e, _ := c.engine()
	i, ok := e.(*raftInstance)
	if leader, _ := c.Leader(); !ok || c.opts.isStandalone() || leader == "" || !i.isVoter(c.opts.ID) || len(c.opts.AliveNodeAppliedIndexes()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, 2*c.opts.Timeouts.Heartbeat)
	defer cancel()
	if i.isLeader() {
		if _, err := c.TransferLeadership(ctx); err != nil {
			return // the transfer failed, so no other node can take over as leader or voter
		}
	}
	_, _ = c.callLeader(ctx, rpcRequest{Kind: rpcReplaceVoter, Node: c.opts.ID}, c.opts.Timeouts.Heartbeat) // on failure this node stays a voter
}

func (i *raftInstance) isVoter(id state.NodeID) bool { return slices.Contains(i.voters(), id) }

// voters returns the IDs of the voters. It is called for every heartbeat.
func (i *raftInstance) voters() (list []state.NodeID) {
	for _, s := range i.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			list = append(list, state.NodeID(s.ID))
		}
	}
	return list
}

// promotionCandidates returns the live non-voters that may become the only voter.
func (c *Consensus) promotionCandidates(i *raftInstance) (list []raftServer) {
	present := c.opts.AliveNodeAppliedIndexes()
	for _, s := range i.servers() {
		n, known := i.fsm.state().Node(s.id)
		_, alive := present[s.id]
		isOtherMember := known && !n.Removed && s.id != c.opts.ID
		if alive && isOtherMember && !s.voter && !c.opts.IsWitness(s.id) {
			list = append(list, s)
		}
	}
	return list
}

// replaceLeavingVoter runs on the leader and replaces a leaving voter with another node. It returns when no membership change
// is left to make or ctx is done.
func (c *Consensus) replaceLeavingVoter(ctx context.Context, i *raftInstance, id state.NodeID) {
	n, _ := i.fsm.state().Node(id)
	c.leavingNodes.add(id, n.Boot)
	defer c.leavingNodes.stopAwaitingReplacement(id)
	for range 2 { // wait for two maintenance passes: the first may have begun before the node was marked as leaving
		passDone := c.maintenancePassDone.wait()
		c.engineOrLeaderChanged.notify()
		select {
		case <-passDone:
		case <-ctx.Done():
			return
		}
	}
}

// precheckJoinOrRemoval returns a rejection if entry removes a node that the quorum needs, or joins a node that uses a copy of
// a running node's data directory. The state machine cannot detect either. For other entries it returns nil.
func (c *Consensus) precheckJoinOrRemoval(ctx context.Context, i *raftInstance, entry []byte) *state.Result {
	cmd, err := i.opts.decodeCommand(entry)
	if err != nil || c.opts.isStandalone() {
		return nil
	}
	switch change := cmd.Change.(type) {
	case *state.RemoveNode:
		return c.prepareNodeRemoval(ctx, i, change)
	case *state.JoinNode:
		return c.rejectDuplicateJoin(ctx, change)
	}
	return nil
}

// prepareNodeRemoval promotes another node in place of a live voter that is to be removed. It rejects the removal if that
// would lose the quorum, which only a forced recovery could restore.
func (c *Consensus) prepareNodeRemoval(ctx context.Context, i *raftInstance, remove *state.RemoveNode) *state.Result {
	if _, alive := c.opts.AliveNodeAppliedIndexes()[remove.ID]; !alive || !i.isVoter(remove.ID) {
		return nil // the node is dead or a non-voter, so removing it cannot lose the quorum
	}
	c.replaceLeavingVoter(ctx, i, remove.ID)
	voters := 0
	present := c.opts.AliveNodeAppliedIndexes()
	var missing []state.NodeID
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
	why := "the node is the only voter"
	if len(missing) > 0 {
		why = "unreachable voters: " + strings.Join(c.nodeNames(missing), ", ")
	}
	return &state.Result{
		Code: state.Conflict,
		Reason: fmt.Sprintf("cannot remove node %q: the cluster would lose its quorum (%s); retry when more voters are reachable, "+
			"or when a new node has been up for %v", c.nodeNames([]state.NodeID{remove.ID})[0], why, minUptimeForPromotion),
	}
}

// removalPollInterval is how often VotersAfterRemovals reads the Raft configuration.
const removalPollInterval = 10 * time.Millisecond

// VotersAfterRemovals returns the voters once none of them is a removed node. A removal commits before the leader takes the node
// out of the Raft configuration. Without a quorum, or after the write timeout, it returns the voters as they are.
func (c *Consensus) VotersAfterRemovals(ctx context.Context) []state.NodeID {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Write)
	defer cancel()
	isRemoved := func(id state.NodeID) bool {
		n, _ := c.State().Node(id)
		return n.Removed
	}
	for {
		status := c.Status()
		isPending := status.HasQuorum() && slices.ContainsFunc(status.Voters, isRemoved)
		if !isPending || !tick.Sleep(ctx, removalPollInterval) {
			return status.Voters
		}
	}
}

// NeededForQuorum reports whether the cluster would have no quorum without id, and returns the other voters that do not
// respond. It queries all of them. For a non-voter it returns nil, false.
func (c *Consensus) NeededForQuorum(ctx context.Context, id state.NodeID) (missing []state.NodeID, needed bool) {
	voters := c.VotersAfterRemovals(ctx)
	if !slices.Contains(voters, id) {
		return nil, false
	}
	missing, _ = c.unresponsiveVoters()
	missing = slices.DeleteFunc(missing, func(other state.NodeID) bool { return other == id })
	others := len(voters) - 1
	return missing, 2*(others-len(missing)) <= others
}
