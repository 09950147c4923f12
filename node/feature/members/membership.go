package members

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
)

// RecoverRequest asks a node to form a new quorum after too many nodes have failed.
type RecoverRequest struct {
	Cluster string `json:"cluster"` // the cluster's ID, which the caller must supply so that a recovery is not started by accident
}

// Validate checks that the cluster is named.
func (r *RecoverRequest) Validate() error {
	if r.Cluster == "" {
		return admin.Errorf(admin.BadRequest, `field "cluster" is missing: want the ID of the cluster to recover`)
	}
	return nil
}

// transferLeadership makes another node the leader, and returns its name in the Result.
func (svc *Service) transferLeadership(ctx context.Context, w admin.WriteOptions) (admin.Result, error) {
	if err := svc.env.RequireCluster(); err != nil {
		return admin.Result{}, err
	}
	isRepeated := svc.recordTransfer(ctx, w.RequestID)
	before, _ := svc.cluster.Raft().Leader()
	if isRepeated && before == "" {
		return admin.Result{}, nil
	}
	if isRepeated {
		return admin.Result{Leader: svc.cluster.NodeName(string(before))}, nil
	}
	leader, err := svc.cluster.Raft().TransferLeadership(ctx)
	switch {
	case err != nil:
		return admin.Result{}, svc.writer.RaftError(ctx, err, "leadership was not transferred")
	case leader == "": // leadership was transferred, but the new leader is not known yet
		return admin.Result{}, nil
	case leader == before:
		return admin.Result{}, admin.Errorf(admin.Conflict, "cannot transfer leadership from node %q: no other node can take over",
			svc.cluster.NodeName(string(leader)))
	}
	return admin.Result{Leader: svc.cluster.NodeName(string(leader))}, nil
}

const (
	// maxTransferTerms is for how many Raft terms a repeated transfer is recognized.
	maxTransferTerms = 100
	// recordTransferTimeout is short, because a transfer is also the remedy for a leader that cannot commit.
	recordTransferTimeout = time.Second
)

// recordTransfer records that a request is about to end the current Raft term, or reports that it has asked to end an earlier one. A
// transfer is not a Raft command, so this makes it take effect once, whenever its node fails.
func (svc *Service) recordTransfer(ctx context.Context, requestID string) (isRepeated bool) {
	idInTerm := func(term uint64) string {
		sum := sha256.Sum256(fmt.Append(nil, requestID, " ", term))
		return hex.EncodeToString(sum[:len(state.RequestID{})])
	}
	svc.writer.TryCatchUp(ctx)
	current := svc.cluster.Raft().Status().Term
	for term := current - min(current, maxTransferTerms); term < current; term++ {
		if _, known := svc.writer.WriteResult(idInTerm(term)); known {
			return true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recordTransferTimeout)
	defer cancel()
	_ = svc.writer.RecordRequest(ctx, idInTerm(current)) // without it, a retry transfers leadership once more
	return false
}

// removeNode permanently removes the node with the given name or ID.
func (svc *Service) removeNode(ctx context.Context, w admin.WriteOptions, node string) (admin.Result, error) {
	if err := svc.env.RequireCluster(); err != nil {
		return admin.Result{}, err
	}
	return svc.writer.PlanAndPropose(ctx, w, &state.Command{}, func() (state.Change, error) {
		id, err := svc.findNodeID(node)
		if err == nil {
			err = svc.prepareRemoval(ctx, id)
		}
		if err != nil {
			return nil, err
		}
		return &state.RemoveNode{ID: id}, nil
	})
}

// prepareRemoval transfers leadership if the node is the only voter. It fails if no other node can lead, or if the
// removal would lose the quorum, which only a forced recovery could restore.
func (svc *Service) prepareRemoval(ctx context.Context, id state.NodeID) error {
	name := svc.cluster.NodeName(string(id))
	if slices.Equal(svc.cluster.Raft().VotersAfterRemovals(ctx), []state.NodeID{id}) {
		leader, err := svc.cluster.Raft().TransferLeadership(ctx)
		switch {
		case err != nil:
			return svc.writer.RaftError(ctx, err, "nothing was changed")
		case leader == id:
			return admin.Errorf(admin.Conflict, "cannot remove node %q: it is the only voter and no other node can become leader", name)
		}
		return nil
	}
	if missing, needed := svc.cluster.Raft().NeededForQuorum(ctx, id); needed {
		return admin.Errorf(admin.Conflict, "cannot remove node %q: the cluster would lose its quorum, because these voters are unreachable: %s",
			name, admin.JoinNames(admin.NodeNames(missing, svc.cluster.NodeName)))
	}
	return nil
}

// findNodeID returns the ID of the node with the given name or ID.
func (svc *Service) findNodeID(name string) (state.NodeID, error) {
	unknown := admin.Errorf(admin.NodeNotFound, "node %q not found", name)
	for _, m := range svc.env.AllNodes() {
		if m.Name != name && m.ID != name {
			unknown.Known = append(unknown.Known, m.Name)
			continue
		}
		id := state.NodeID(m.ID)
		if _, joined := svc.cluster.State().Node(id); !joined {
			return "", admin.Errorf(admin.Conflict, "cannot remove node %q: it is still joining the cluster; retry when it has joined", name)
		}
		return id, nil
	}
	return "", unknown
}

// recoverQuorum restores a lost quorum by making this node the only Raft voter of the cluster with the given ID. The
// surviving nodes then rejoin it.
func (svc *Service) recoverQuorum(ctx context.Context, clusterID string) (result admin.Result, err error) {
	if err := svc.env.RequireCluster(); err != nil {
		return result, err
	}
	if err := svc.cluster.Raft().Recover(clusterID); err != nil {
		return result, admin.Errorf(admin.Conflict, "%v", err)
	}
	if _, err := svc.cluster.Raft().Read(ctx); err != nil {
		result.AddNote(`the recovery is saved, but this node accepts no changes yet; see "weir status"`)
	}
	for _, feature := range admin.FeaturesOf[admin.RecoveryWarner](svc.env) {
		if warning := feature.RecoveryWarning(); warning != "" {
			result.AddNote(warning)
		}
	}
	return result, nil
}
