package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-lb/weir/consensus/state"
)

// HandleRPC handles a request that another node sent with Options.SendRPC; from is the authenticated sender. It returns
// an error only if body is not a valid request.
func (c *Consensus) HandleRPC(ctx context.Context, from state.NodeID, body []byte) ([]byte, error) {
	m, err := decodeRequest(body)
	if err != nil {
		return nil, err
	}
	var r rpcResponse
	var levelErr *FeatureLevelError
	err = c.authorize(from, &m)
	switch {
	case err != nil:
	case m.Kind == rpcHello:
		c.noteCaller(m.Hello)
		c.observeEpoch(m.Hello)
		c.releaseReplacedName(ctx, from, m.Hello)
		r.Hello = c.answerHello(ctx, m.Hello)
	case m.Kind == rpcBootstrapPromise:
		err = c.handleBootstrapRequest(m)
	default:
		err = c.checkRequestEpoch(from, &m)
		if err == nil {
			r, err = c.callLeaderOnce(ctx, m)
		}
	}
	switch {
	case err == nil:
	case errors.Is(err, errNoLeader):
		r = rpcResponse{Code: codeNoLeader, Message: err.Error()}
	case errors.As(err, &levelErr):
		r = rpcResponse{Code: codeOutdatedNodes, Message: err.Error(), LevelError: levelErr}
	case errors.Is(err, errOutcomeUnknown):
		r = rpcResponse{Code: codeOutcomeUnknown, Message: err.Error()}
	default:
		r = rpcResponse{Code: codeRefused, Message: err.Error()}
	}
	r.Size = c.observedSize()
	return json.Marshal(r)
}

// authorize returns an error if from may not send m. Nodes in the node table may also forward requests for others. A
// node that has the cluster secret but is not in the table may only send hellos, take part in bootstrap and ask to
// join.
func (c *Consensus) authorize(from state.NodeID, m *rpcRequest) error {
	n, known := c.State().Node(from)
	switch {
	case m.Kind == rpcHello:
		return nil
	case n.Removed && !c.HasSupersededState():
		return errNodeRemoved
	case (m.Kind == rpcBootstrapPromise || ((m.Kind == rpcReadmit || m.Kind == rpcReplaceVoter) && m.Hops == 0)) && m.Node != from:
		return fmt.Errorf("%w: node %s may not send this request on behalf of node %s", errNodeRejected, from, m.Node)
	case known, m.Kind == rpcBootstrapPromise, c.isJoinRequest(from, m), c.isReadmissionAfterRecovery(from, m):
		return nil
	case c.opts.RenewsIdentities && m.Kind == rpcReadmit && m.Node == from:
		return nil
	}
	return fmt.Errorf("%w for node %s, which has not joined the cluster", errNoLeader, from)
}

// isJoinRequest reports whether m is the sender's own request to join.
func (c *Consensus) isJoinRequest(from state.NodeID, m *rpcRequest) bool {
	if m.Kind != rpcPropose || m.Hops > 0 {
		return false
	}
	cmd, err := state.Decode(m.Entry)
	j, ok := cmd.Change.(*state.JoinNode)
	return err == nil && ok && j.ID == from
}
