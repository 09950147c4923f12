package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/transport"
)

// RPCConsensus is the RPC that carries a request of package consensus.
const RPCConsensus = "agree"

// RPCPing is the RPC method that tests whether a node responds. Its request and response are empty.
const RPCPing = "config"

// Other RPC methods that this package serves.
const (
	rpcRaftStatus    = "follow" // returns a raftStatusResponse
	rpcChangeHistory = "past"   // returns []consensus.HistoryEntry
)

// ErrNotMember is the response to a caller that has the cluster secret but is not in the node table.
var ErrNotMember = errors.New("the calling node has not joined the cluster")

// Handle registers an RPC handler for all callers that have the cluster secret. It must be called before Open.
func (c *Cluster) Handle(method string, h transport.Handler) { c.rpcHandlers[method] = h }

// HandleMembersOnly is like Handle, but rejects callers that have not joined. Such an RPC does not cross recovery epochs.
func (c *Cluster) HandleMembersOnly(method string, h func(ctx context.Context, body []byte) ([]byte, error)) {
	c.membersOnlyRPCs[method] = true
	c.Handle(method, func(ctx context.Context, from transport.RemoteNode, body []byte) ([]byte, error) {
		if !c.IsMember(from) {
			return nil, ErrNotMember
		}
		if err := c.checkEpoch(from.ID); err != nil {
			return nil, err
		}
		return h(transport.WithCallerID(ctx, from.ID), body)
	})
}

// HandleJSON is like HandleMembersOnly, but encodes the handler's result as JSON. The calling node decodes it with
// transport.DecodeResponse.
func (c *Cluster) HandleJSON(method string, h func(ctx context.Context, body string) (any, error)) {
	c.HandleMembersOnly(method, func(ctx context.Context, body []byte) ([]byte, error) {
		response, err := h(ctx, string(body))
		if err != nil {
			return nil, err
		}
		return transport.EncodeResponse(response)
	})
}

// IsMember reports whether the replicated membership table admits node n.
func (c *Cluster) IsMember(n transport.RemoteNode) bool {
	return c.State().IsMemberWithKey(state.NodeID(n.ID), n.PublicKey)
}

func (c *Cluster) handleConsensus(ctx context.Context, from transport.RemoteNode, body []byte) ([]byte, error) {
	raft := c.Raft()
	if raft == nil {
		return nil, errors.New("node is still starting: Raft is not running yet")
	}
	return raft.HandleRPC(ctx, state.NodeID(from.ID), body)
}

// callConsensus sends a consensus message to another node and returns the response.
func (c *Cluster) callConsensus(ctx context.Context, addr string, body []byte) ([]byte, error) {
	response, err := c.Link().Call(ctx, addr, RPCConsensus, body)
	if failed, ok := errors.AsType[*transport.CallError](err); ok && failed.HandlerNotRun {
		return nil, &consensus.NotDeliveredError{Err: err, Connected: !transport.IsDialError(err)}
	}
	return response, err
}

// Call sends an RPC to a live node.
func (c *Cluster) Call(ctx context.Context, id, method string, body []byte) ([]byte, error) {
	addr := c.linkAddr(id)
	if addr == "" {
		return nil, fmt.Errorf("node %s is unreachable", id)
	}
	if err := c.checkEpoch(id); err != nil && c.membersOnlyRPCs[method] {
		return nil, &transport.CallError{Addr: addr, Method: method, HandlerNotRun: true, Err: err}
	}
	return c.Link().Call(ctx, addr, method, body)
}

// Ping tests whether a live node responds.
func (c *Cluster) Ping(ctx context.Context, id string) error {
	_, err := c.Call(ctx, id, RPCPing, nil)
	return err
}

// callEach is transport.QueryAllWithin for an RPC without a request.
func (c *Cluster) callEach(ctx context.Context, ids []string, method string) []transport.Response[[]byte] {
	call := func(ctx context.Context, id string) ([]byte, error) { return c.Call(ctx, id, method, nil) }
	return transport.QueryAllWithin(ctx, transport.RPCTimeout, ids, call)
}

// FetchChangeHistory fetches the change history from this node's neighbors and reports whether any responded.
func (c *Cluster) FetchChangeHistory() (fetched bool) {
	for _, response := range c.callEach(c.Context(), c.Neighbors(), rpcChangeHistory) {
		var list []state.HistoryEntry
		if response.Err == nil && transport.DecodeResponse(response.Value, &list) == nil {
			c.Raft().MergeHistory(list)
			fetched = true
		}
	}
	return fetched
}

// SyncChangeHistory retries FetchChangeHistory until it succeeds or the cluster is closed. It is needed because a Raft snapshot
// lacks the change history; it retries because a node that has just joined or reconnected may not see the others in
// gossip yet.
func (c *Cluster) SyncChangeHistory() {
	retry.Backoff{Min: 50 * time.Millisecond, Max: 10 * time.Second}.Until(c.Context(), c.FetchChangeHistory)
}
