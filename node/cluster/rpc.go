package cluster

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/node/jsonrename"
	"github.com/weir-lb/weir/node/transport"
)

// RPCConsensus is the RPC that carries a request of package consensus.
const RPCConsensus = "agree"

// Other RPC methods that this package serves.
const (
	rpcRaftStatus    = "follow" // returns a raftStatusResponse
	rpcChangeHistory = "past"   // returns []consensus.HistoryEntry
)

// RPCTimeout is how long a node may take to respond to a status RPC.
const RPCTimeout = 500 * time.Millisecond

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
		return h(context.WithValue(ctx, callerIDKey{}, from.ID), body)
	})
}

type callerIDKey struct{}

// CallerID returns the ID of the calling node, given the context of a handler registered with HandleMembersOnly or HandleJSON.
func CallerID(ctx context.Context) string {
	id, _ := ctx.Value(callerIDKey{}).(string)
	return id
}

// HandleJSON is like HandleMembersOnly, but encodes the handler's result as JSON. The calling node decodes it with
// DecodeResponse.
func (c *Cluster) HandleJSON(method string, h func(ctx context.Context, body string) (any, error)) {
	c.HandleMembersOnly(method, func(ctx context.Context, body []byte) ([]byte, error) {
		response, err := h(ctx, string(body))
		if err != nil {
			return nil, err
		}
		return encodeResponse(response)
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

// callEach is QueryAllWithin RPCTimeout for an RPC without a request.
func (c *Cluster) callEach(ctx context.Context, ids []string, method string) []Response[[]byte] {
	return QueryAllWithin(ctx, RPCTimeout, ids, func(ctx context.Context, id string) ([]byte, error) { return c.Call(ctx, id, method, nil) })
}

// minCompressBytes is the size from which responses are compressed. With thousands of servers they would otherwise
// exceed the RPC size limit.
const minCompressBytes = 256 << 10

// encodeResponse encodes a response as JSON, gzipped if it is large.
func encodeResponse(response any) ([]byte, error) {
	text, err := jsonrename.Wire.Marshal(response)
	if err != nil || len(text) < minCompressBytes {
		return text, err
	}
	var compressed bytes.Buffer
	w, err := gzip.NewWriterLevel(&compressed, gzip.BestSpeed)
	if err == nil {
		_, err = w.Write(text)
	}
	if err == nil {
		err = w.Close()
	}
	return compressed.Bytes(), err
}

const maxDecompressedSize = 64 << 20

// DecodeResponse decodes the response of a handler that was registered with HandleJSON.
func DecodeResponse(text []byte, into any) error {
	if bytes.HasPrefix(text, []byte{0x1f, 0x8b}) { // gzip magic number
		r, err := gzip.NewReader(bytes.NewReader(text))
		if err != nil {
			return err
		}
		text, err = io.ReadAll(io.LimitReader(r, maxDecompressedSize))
		if err != nil {
			return err
		}
	}
	return jsonrename.Wire.Unmarshal(text, into)
}

// FetchChangeHistory fetches the change history from this node's neighbors and reports whether any responded.
func (c *Cluster) FetchChangeHistory() (fetched bool) {
	for _, response := range c.callEach(c.Context(), c.Neighbors(), rpcChangeHistory) {
		var list []state.HistoryEntry
		if response.Err == nil && DecodeResponse(response.Value, &list) == nil {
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
