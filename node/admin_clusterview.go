package node

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/link"
)

// Cluster-wide views: a node queries all others concurrently for their local data. Nodes that time out or run an older
// version are shown without it.

// RPC methods for cluster-wide views, with their response types.
const (
	rpcNodeInfo = "facts" // control.NodeFacts
	rpcPeerView = "views" // control.View
	rpcAPIGet   = "show"  // control.NodeResponse
	rpcHistory  = "past"  // []consensus.HistoryEntry
)

// adminHandler returns a members-only RPC handler that calls the admin service.
func (c *cluster) adminHandler(answer func(ctx context.Context, o *adminService, body string) (any, error)) link.Handler {
	return func(ctx context.Context, from link.Node, body []byte) ([]byte, error) {
		return c.membersOnly(func(body []byte) ([]byte, error) {
			o := c.admin.Load()
			if o == nil {
				return nil, errors.New("the node has just been started")
			}
			told, err := answer(ctx, o, string(body))
			if err != nil {
				return nil, err
			}
			return encodeResponse(told)
		})(ctx, from, body)
	}
}

// compressThreshold is the size from which responses are compressed. With thousands of servers they would otherwise
// exceed the RPC size limit.
const compressThreshold = 256 << 10

// encodeResponse encodes a response as JSON, gzipped if it is large.
func encodeResponse(answer any) ([]byte, error) {
	text, err := json.Marshal(answer)
	if err != nil || len(text) < compressThreshold {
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

// decodeResponse is the inverse of encodeResponse.
func decodeResponse(text []byte, into any) error {
	if bytes.HasPrefix(text, []byte{0x1f, 0x8b}) { // gzip
		r, err := gzip.NewReader(bytes.NewReader(text))
		if err != nil {
			return err
		}
		if text, err = io.ReadAll(io.LimitReader(r, maxDecompressedSize)); err != nil {
			return err
		}
	}
	return json.Unmarshal(text, into)
}

// callAllNodes calls all other live nodes concurrently and passes the results to f one at a time.
func (c *cluster) callAllNodes(ctx context.Context, method string, f func(id string, answer []byte, err error)) {
	if c.link.Load() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, id := range c.aliveNodes()[1:] {
		calls.Go(func() {
			answer, err := c.callNode(ctx, id, method, nil)
			mu.Lock()
			defer mu.Unlock()
			f(id, answer, err)
		})
	}
	calls.Wait()
}

// fetchHistory fetches the change history from the other nodes and reports whether any responded.
func (c *cluster) fetchHistory() (fetched bool) {
	c.callAllNodes(c.lifetime(), rpcHistory, func(_ string, answer []byte, err error) {
		var list []consensus.HistoryEntry
		if err == nil && decodeResponse(answer, &list) == nil {
			c.consensus.Load().MergeHistory(list)
			fetched = true
		}
	})
	return fetched
}

// syncHistory retries fetchHistory until it succeeds or the cluster is closed. A snapshot has no history, and a node
// that has just joined or reconnected may not see the others in gossip yet.
func (c *cluster) syncHistory() {
	ctx := c.lifetime()
	for backoff := syncRetryInterval; !c.fetchHistory() && sleepCtx(ctx, backoff); {
		backoff = min(2*backoff, syncTimeout)
	}
}

// nodeInfo returns this node's version, Raft position and uptime.
func (o *adminService) nodeInfo() control.NodeFacts {
	raftStatus := o.raft().Status()
	f := control.NodeFacts{Version: o.version, Term: raftStatus.Term, Index: raftStatus.Last, Applied: raftStatus.Applied, Uptime: time.Since(o.started).Milliseconds()}
	if o.cluster.resources.conf != nil {
		f.Configuration = o.cluster.syncer.configHash()
	}
	if o.balancer.HasConfig() {
		f.Loaded = o.balancer.Activity().Loaded.UTC().Truncate(time.Millisecond)
	}
	return f
}

// Nodes implements control.Node.
func (o *adminService) Nodes(ctx context.Context) []control.NodeState {
	told := map[string]control.NodeFacts{string(o.cluster.selfID()): o.nodeInfo()}
	dead := map[string]bool{} // connection refused; gossip notices seconds later
	o.cluster.callAllNodes(ctx, rpcNodeInfo, func(id string, answer []byte, err error) {
		var f control.NodeFacts
		if dead[id] = errors.Is(err, syscall.ECONNREFUSED); err == nil && decodeResponse(answer, &f) == nil {
			told[id] = f
		}
	})
	list, differing := []control.NodeState{}, o.cluster.syncer.configDiffs()
	for _, m := range o.members() {
		if m.Alive && dead[m.ID] {
			m.Alive, m.Since = false, time.Now()
		}
		n := control.NodeState{Name: cmp.Or(m.Name, control.StandaloneName), ID: m.ID, Address: m.Addr, State: memberStateName(&m), Since: m.Since, Role: m.Part, Self: m.Self, Differs: differing[m.ID], NodeFacts: told[m.ID]}
		n.Applied = max(n.Applied, m.Applied)
		switch {
		case o.cluster.resources.conf == nil:
			n.Role = "alone"
		case m.Part == "non-voter":
			n.Role = "learner"
		}
		if m.Self {
			n.Since = o.started
		}
		n.Since = n.Since.UTC().Truncate(time.Millisecond)
		list = append(list, n)
	}
	return list
}

// memberStateName returns a node's state as one word.
func memberStateName(m *control.Member) string {
	switch {
	case m.Stopped:
		return "left"
	case !m.Alive:
		return "unreachable"
	case m.Draining:
		return "draining"
	case !m.Ready && !m.Self:
		return "starting"
	}
	return "up"
}

// peerView returns the peers that this node considers unavailable, with the reasons.
func (o *adminService) peerView() control.View {
	v := control.View{Node: control.StandaloneName, Down: map[string]control.PeerView{}}
	if conf := o.cluster.resources.conf; conf != nil {
		v.Node = conf.Node
	}
	for _, u := range o.balancer.UpstreamConfigs() {
		unavailable := o.balancer.UnavailablePeers(u.Key())
		if len(unavailable) == 0 {
			continue
		}
		edits, _ := o.cluster.state().Upstream(u.Key())
		checks := map[string]health.PeerStatus{}
		for _, c := range o.balancer.HealthCheckStatus(u.Key()) {
			checks[c.Peer.Addr] = c
		}
		for _, p := range unavailable {
			seen := control.PeerView{State: p.State.String()}
			adminState, hasAdminState := edits.Orders.Get(consensus.ServerID(p.AdminID))
			if !hasAdminState {
				adminState, hasAdminState = edits.Orders.Get(consensus.ServerID(p.Line))
			}
			switch c := checks[p.Text]; {
			case p.State == upstream.StateUnavail:
				seen.Reason, seen.Since = unavailReason, time.Now().Add(-p.For)
			case p.State == upstream.StateUnhealthy:
				seen.Reason, seen.Since = c.Detail, c.Since
			case hasAdminState:
				seen.Reason, seen.Since = cmp.Or(adminState.Why, fmt.Sprintf("ordered by %s", adminState.Who)), time.UnixMilli(adminState.Since)
			}
			seen.Since = seen.Since.UTC().Round(time.Second) // some times are recomputed on each call and must stay stable
			v.Down[control.HexID(p.ID)] = seen
		}
	}
	return v
}

// Views implements control.Node.
func (o *adminService) Views(ctx context.Context) []control.View {
	list := []control.View{o.peerView()}
	o.cluster.callAllNodes(ctx, rpcPeerView, func(_ string, answer []byte, err error) {
		var v control.View
		if err == nil && decodeResponse(answer, &v) == nil {
			list = append(list, v)
		}
	})
	return list
}

// localAPIGet serves a GET request to this node's API.
func (o *adminService) localAPIGet(ctx context.Context, path string) (t control.NodeResponse, err error) {
	status, answer := o.apiGet(ctx, path)
	text, err := json.Marshal(answer)
	return control.NodeResponse{Status: status, Body: text}, err
}

// QueryNode implements control.Node.
func (o *adminService) QueryNode(ctx context.Context, node, path string) (t control.NodeResponse, err error) {
	at, err := o.findMember(node)
	if err != nil {
		return t, err
	}
	if at.Self {
		return o.localAPIGet(ctx, path)
	}
	return t, o.callMember(ctx, at, rpcAPIGet, []byte(path), &t)
}

// findMember returns the node with the given name or ID.
func (o *adminService) findMember(node string) (control.Member, error) {
	list := o.members()
	i := slices.IndexFunc(list, func(m control.Member) bool { return cmp.Or(m.Name, control.StandaloneName) == node || m.ID == node })
	if i < 0 {
		return control.Member{}, &control.Failure{Code: control.NodeNotFound, Text: fmt.Sprintf("there is no node %q", node)}
	}
	return list[i], nil
}

// callMember sends an RPC to another node and decodes the response.
func (o *adminService) callMember(ctx context.Context, m control.Member, method string, body []byte, into any) error {
	answer, err := o.cluster.callNode(ctx, m.ID, method, body)
	callErr, told := errors.AsType[*link.CallError](err)
	handlerErr, isHandlerErr := errors.AsType[*link.HandlerError](err)
	switch {
	case err == nil:
		err = decodeResponse(answer, into)
	case told && callErr.NotExecuted && isHandlerErr:
		return &control.Failure{Code: control.NodesOutdated, Text: fmt.Sprintf("node %q runs an older version, which does not know what it is asked", m)}
	case isHandlerErr:
		return &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("node %q refuses: %s", m, handlerErr)}
	}
	if err != nil {
		return &control.Failure{Code: control.NodeUnreachable, Text: fmt.Sprintf("node %q does not answer: %v", m, err)}
	}
	return nil
}
