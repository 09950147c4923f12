package cluster

import (
	"slices"

	"github.com/weir-lb/weir/consensus/state"
)

// A witness is a member that only votes. It never has the capabilities RunsCurrentVersion and ServesClients, so whatever selects nodes
// by their capabilities passes it over. The flag tells the rest that this is no fault.

// IsWitness reports whether this node is a witness.
func (c *Cluster) IsWitness() bool { return c.Config() != nil && c.Config().Witness }

// IsWitnessNode reports whether a node is a witness, or was one when it last ran.
func (c *Cluster) IsWitnessNode(id string) bool {
	if id == string(c.SelfID()) {
		return c.IsWitness()
	}
	if m, known := c.Member(id); known {
		return m.Witness
	}
	return c.currentMembership().Roster[state.NodeID(id)].Witness
}

// OtherServingNodes is OtherAliveNodes without the witnesses.
func (c *Cluster) OtherServingNodes() (ids []string) {
	for _, m := range c.Members() {
		if m.Alive && !m.Witness && m.ID != string(c.SelfID()) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// ServingNodesNotInGossip is AliveNodesNotInGossip without the known witnesses.
func (c *Cluster) ServingNodesNotInGossip() []string {
	return slices.DeleteFunc(c.AliveNodesNotInGossip(), c.IsWitnessNode)
}
