package cluster

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
)

// PairRecoveryAdvice returns how the survivor of a pair can accept changes again, or "" if this node is none or needs no recovery. In a
// larger cluster it is always "", because another survivor may have more of the log. c may be nil.
func (c *Cluster) PairRecoveryAdvice() string {
	if c == nil || c.Config() == nil || c.Raft() == nil {
		return ""
	}
	status := c.Raft().Status()
	lacksQuorum := status.Leader == "" && !status.HasQuorum()
	if !lacksQuorum || status.StopReason != "" || len(c.OtherServingNodes()) > 0 {
		return ""
	}
	partner := c.partnerName(&status)
	if partner == "" || c.IsReplica() {
		return ""
	}
	advice := "to accept changes, "
	if i := slices.IndexFunc(status.Unreachable, func(id state.NodeID) bool { return c.IsWitnessNode(string(id)) }); i >= 0 {
		advice += fmt.Sprintf("start or reconnect the witness %s, which loses nothing; failing that, ", c.NodeName(string(status.Unreachable[i])))
	}
	return advice + fmt.Sprintf(`run "weir cluster recover --cluster-id %s" on %s, `+
		"but only if %[3]s is off, because any later changes on %[3]s are lost", status.Cluster.ID, c.Config().Node, partner)
}

// partnerName returns the name of the other node of a pair, or "" if this node is not one of exactly two members besides witnesses.
func (c *Cluster) partnerName(status *consensus.Status) string {
	if _, isMember := c.memberNamesByID()[string(c.SelfID())]; !isMember || c.IsWitness() {
		return ""
	}
	others := slices.DeleteFunc(c.possibleMembers(status), func(id state.NodeID) bool {
		n, _ := c.State().Node(id)
		isGone := n.Removed || c.Departure(id).Replaced
		return id == c.SelfID() || isGone || c.IsWitnessNode(string(id))
	})
	if len(others) != 1 {
		return ""
	}
	return c.NodeName(string(others[0]))
}

// possibleMembers returns the nodes in the node table, the Raft configuration and gossip. Without a quorum, each of these may be outdated.
func (c *Cluster) possibleMembers(status *consensus.Status) []state.NodeID {
	ids := slices.Concat(status.Voters, status.NonVoters)
	for id := range c.memberNamesByID() {
		ids = append(ids, state.NodeID(id))
	}
	for _, m := range c.Members() {
		ids = append(ids, state.NodeID(m.ID))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
