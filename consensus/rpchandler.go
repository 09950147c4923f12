package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
)

// HandleRPC handles a request that another node sent with Options.Call; from is the authenticated sender. It returns an
// error only if body is not a valid request.
func (c *Consensus) HandleRPC(ctx context.Context, from NodeID, body []byte) ([]byte, error) {
	m, err := decodeRequest(body)
	if err != nil {
		return nil, err
	}
	var r rpcResponse
	var levelErr *LevelError
	switch err = c.authorize(from, &m); {
	case err != nil:
	case m.Kind == rpcHello:
		r.Hello = c.localHello(m.Hello)
	case m.Kind == rpcPromise:
		err = c.handlePromise(m)
	default:
		r, err = c.callLeaderOnce(ctx, m)
	}
	switch {
	case err == nil:
	case errors.Is(err, errNoLeader):
		r = rpcResponse{Code: codeNoLeader, Text: err.Error()}
	case errors.As(err, &levelErr):
		r = rpcResponse{Code: codeOutdatedNodes, Text: err.Error(), Older: levelErr}
	case errors.Is(err, errOutcomeUnknown):
		r = rpcResponse{Code: codeOutcomeUnknown, Text: err.Error()}
	default:
		r = rpcResponse{Code: codeRefused, Text: err.Error()}
	}
	return json.Marshal(r)
}

// authorize returns an error if from may not send m. Nodes in the node table may also forward requests for others. A
// node that has the cluster secret but is not in the table may only send hellos, take part in bootstrap and ask to
// join.
func (c *Consensus) authorize(from NodeID, m *rpcRequest) error {
	n, known := c.State().Node(from)
	switch {
	case m.Kind == rpcHello:
		return nil
	case known && n.Removed:
		return errRemoved
	case (m.Kind == rpcPromise || (m.Kind == rpcReadmit || m.Kind == rpcRetire) && m.Hops == 0) && m.Node != from:
		return fmt.Errorf("%w: %s asks in the name of %s", errRefused, from, m.Node)
	case known || m.Kind == rpcPromise || c.isJoinRequest(from, m):
		return nil
	}
	return fmt.Errorf("%w of whom node %s may ask anything: it has not joined", errNoLeader, from)
}

// isJoinRequest reports whether m is the sender's own request to join.
func (c *Consensus) isJoinRequest(from NodeID, m *rpcRequest) bool {
	if m.Kind != rpcPropose || m.Hops > 0 {
		return false
	}
	cmd, err := Decode(m.Entry)
	j, ok := cmd.Change.(*JoinNode)
	return err == nil && ok && j.ID == from
}
