package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/node/control"
)

// requireCluster returns an error on a standalone node.
func (o *adminService) requireCluster() error {
	if o.cluster.resources.conf == nil {
		return &control.Failure{Code: control.NoCluster, Text: `there is no cluster: the configuration has no "cluster" block`}
	}
	return nil
}

// Transfer implements control.Node.
func (o *adminService) Transfer(ctx context.Context) (control.Outcome, error) {
	if err := o.requireCluster(); err != nil {
		return control.Outcome{}, err
	}
	before, _ := o.raft().Leader()
	now, err := o.raft().TransferLeadership(ctx)
	switch {
	case err != nil:
		return control.Outcome{}, o.toFailure(ctx, err, "nothing was handed over")
	case now == "": // transferred, but the new leader is not known yet
		return control.Outcome{}, nil
	case now == before:
		return control.Outcome{}, &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q stays the leader: no other node can take over", o.cluster.nodeName(string(now)))}
	}
	return control.Outcome{Leader: o.cluster.nodeName(string(now))}, nil
}

// Leave implements control.Node.
func (o *adminService) Leave(ctx context.Context, w control.WriteOptions) (control.Outcome, error) {
	return o.RemoveNode(ctx, w, string(o.cluster.selfID()))
}

// RemoveNode implements control.Node.
func (o *adminService) RemoveNode(ctx context.Context, w control.WriteOptions, node string) (control.Outcome, error) {
	if err := o.requireCluster(); err != nil {
		return control.Outcome{}, err
	}
	return o.planAndPropose(ctx, w, &consensus.Command{}, func() (consensus.Change, error) {
		id, err := o.findNodeID(node)
		if err == nil {
			err = o.prepareRemoval(ctx, id)
		}
		if err != nil {
			return nil, err
		}
		return &consensus.RemoveNode{ID: id}, nil
	})
}

// prepareRemoval transfers leadership if the node is the only voter. It fails if no other node can lead, or if the
// removal would lose the quorum, which only a forced recovery could restore.
func (o *adminService) prepareRemoval(ctx context.Context, id consensus.NodeID) error {
	name := o.cluster.nodeName(string(id))
	if slices.Equal(o.raft().Status().Voters, []consensus.NodeID{id}) {
		now, err := o.raft().TransferLeadership(ctx)
		switch {
		case err != nil:
			return o.toFailure(ctx, err, "nothing was changed")
		case now == id:
			return &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q cannot be removed: no other node is there that could lead", name)}
		}
		return nil
	}
	if missing, yes := o.raft().NeededForQuorum(id); yes {
		return &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q cannot be removed: without it there would be no quorum, since of the other voters these do not answer: %s",
			name, control.JoinNames(o.nodeNames(missing)))}
	}
	return nil
}

// findNodeID returns the ID of the node with the given name or ID.
func (o *adminService) findNodeID(name string) (consensus.NodeID, error) {
	unknown := &control.Failure{Code: control.NodeNotFound, Text: fmt.Sprintf("there is no node %q", name)}
	for _, m := range o.members() {
		if m.Name != name && m.ID != name {
			unknown.Known = append(unknown.Known, m.Name)
			continue
		}
		id := consensus.NodeID(m.ID)
		if _, joined := o.cluster.state().Node(id); !joined {
			return "", &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q is about to join, and cannot be removed yet", name)}
		}
		return id, nil
	}
	return "", unknown
}

// Recover implements control.Node.
func (o *adminService) Recover(cluster string) error {
	if err := o.requireCluster(); err != nil {
		return err
	}
	if err := o.raft().Recover(cluster); err != nil {
		return &control.Failure{Code: control.Conflict, Text: err.Error()}
	}
	return nil
}

// Rotate implements control.Node. The leader activates a new key once all live nodes have it.
func (o *adminService) Rotate(ctx context.Context, w control.WriteOptions, rings []string) (control.Outcome, error) {
	standalone := o.cluster.resources.conf == nil
	if len(rings) == 0 {
		rings = []string{"sticky", "ticket", "gossip"}
		if standalone {
			rings = rings[:2]
		}
	}
	if standalone && slices.ContainsFunc(rings, func(name string) bool { return name == "gossip" || name == "secret" }) {
		return control.Outcome{}, o.requireCluster()
	}
	outcome, err := o.planAndPropose(ctx, w, &consensus.Command{}, func() (consensus.Change, error) {
		var batch consensus.Batch
		for _, name := range rings {
			kind := ringKinds()[name]
			ring := o.cluster.state().Ring(kind)
			if slices.ContainsFunc(ring, func(k consensus.Key) bool { return k.State == consensus.KeyNext }) {
				return nil, &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("a new %s key is waiting for all living nodes to have it", name)}
			}
			key := consensus.NewKey(ring)
			batch = append(batch, &consensus.CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret})
		}
		return &batch, nil
	})
	if err == nil {
		outcome.Rings = rings
	}
	return outcome, err
}

func ringKinds() map[string]consensus.RingKind {
	return map[string]consensus.RingKind{
		"sticky": consensus.StickyRing, "ticket": consensus.TicketRing, "gossip": consensus.GossipRing, "secret": consensus.SecretRing,
	}
}
