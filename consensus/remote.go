package consensus

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/host"
)

// Remote talks to a cluster on behalf of a node that does not run Raft, as "weir cluster join" does.
type Remote struct {
	ID state.NodeID
	// SendRPC is like Options.SendRPC. It must authenticate as the node with the ID.
	SendRPC func(ctx context.Context, addr string, body []byte) ([]byte, error)
}

// Membership is what a node of a cluster knows about the caller.
type Membership struct {
	ClusterID string // empty if the cluster has not formed
	HasLeader bool
	IsMember  bool
	Removed   bool
}

// Membership asks the node at addr about r's node.
func (r Remote) Membership(ctx context.Context, addr string) (Membership, error) {
	response, err := sendRequest(ctx, r.SendRPC, addr, rpcRequest{Kind: rpcHello, Hello: &helloMessage{ID: r.ID}})
	if err != nil {
		return Membership{}, err
	}
	h := response.Hello
	if h == nil {
		return Membership{}, errors.New("the response has no hello message")
	}
	return Membership{
		ClusterID: h.ClusterID,
		HasLeader: h.ClusterID != "" && h.Leader != "",
		IsMember:  h.KnownBoot > 0 && !h.Removed,
		Removed:   h.Removed,
	}, nil
}

// Leave removes r's node from the cluster, through the node at addr. actor is recorded with the change.
func (r Remote) Leave(ctx context.Context, addr, actor string) error {
	entry, err := state.NewCodec().Encode(&state.Command{RequestID: NewRequestID(), Actor: actor, Change: &state.RemoveNode{ID: r.ID}})
	if err != nil {
		return err
	}
	response, err := sendRequest(ctx, r.SendRPC, addr, rpcRequest{Kind: rpcPropose, Entry: entry})
	switch {
	case err != nil:
		return err
	case response.Result == nil:
		return errOutcomeUnknown
	case response.Result.Code != state.Accepted:
		return errors.New(response.Result.Reason)
	}
	return nil
}

// RemoveData deletes the Raft log and the last known good state from a data directory that is not in use.
func RemoveData(dir string) error {
	var h host.Host
	return errors.Join(
		h.RemoveAll(filepath.Join(dir, raftDirName)),
		h.RemoveAll(filepath.Join(dir, filepath.Dir(lastGoodFile))),
		h.RemoveAll(filepath.Join(dir, epochFile)),
	)
}
