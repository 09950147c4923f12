package cluster

import (
	"fmt"
	"slices"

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
	partner := c.partnerName()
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
func (c *Cluster) partnerName() string {
	var others []string
	isMember := false
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		switch {
		case n.Removed || c.Departure(id).Replaced || c.IsWitnessNode(string(id)):
		case id == c.SelfID():
			isMember = true
		default:
			others = append(others, n.Name)
		}
	})
	if !isMember || len(others) != 1 {
		return ""
	}
	return others[0]
}
