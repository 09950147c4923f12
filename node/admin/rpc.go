package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// For a cluster-wide view, a node queries all others concurrently for their local data. A node that times out or runs
// an older version is listed without its data.

// The admin RPC methods, with their response types.
const (
	rpcNodeInfo       = "facts"    // returns NodeInfo
	rpcPeerHealthView = "views"    // returns PeerHealthView
	rpcAPIGet         = "show"     // takes a URL path, returns APIResponse
	rpcProcessStatus  = "process"  // takes UpgradeRequest or null, returns ProcessStatus
	rpcRouteStats     = "routes"   // takes sampleRequest, returns []stats.Sample
	rpcTopRankings    = "top"      // returns []stats.TopRow
	rpcNodeActivity   = "activity" // takes sampleRequest, returns NodeActivity
	rpcTraces         = "traces"   // takes TraceQuery, returns []TracedRequest
)

// registerRPCs makes the cluster serve the admin RPCs of other nodes.
func (svc *Service) registerRPCs() {
	svc.cluster.HandleJSON(rpcNodeInfo, func(ctx context.Context, _ string) (any, error) {
		info := svc.nodeInfo()
		info.ConfigHash = svc.opts.Syncer.ConfigHashFor(cluster.CallerID(ctx))
		return info, nil
	})
	svc.cluster.HandleJSON(rpcPeerHealthView, func(context.Context, string) (any, error) { return svc.localPeerHealthView(), nil })
	svc.cluster.HandleJSON(rpcAPIGet, func(ctx context.Context, path string) (any, error) { return svc.localAPIGet(ctx, path) })
	svc.cluster.HandleJSON(rpcProcessStatus, func(_ context.Context, body string) (any, error) { return svc.handleProcessStatusRPC(body) })
	registerQueryHandler(svc, rpcUsesCertificate, svc.usesCertificate)
	registerQueryHandler(svc, rpcRouteStats, svc.localSeries)
	registerQueryHandler(svc, rpcTopRankings, svc.localTopRows)
	registerQueryHandler(svc, rpcNodeActivity, svc.localActivity)
	registerQueryHandler(svc, rpcTraces, func(q TraceQuery) []TracedRequest { return LocalTraces(svc.balancer, q) })
}

// nodeInfo returns this node's version, Raft position and uptime.
func (svc *Service) nodeInfo() NodeInfo {
	raftStatus := svc.raft().Status()
	info := NodeInfo{Version: svc.opts.Version, Term: raftStatus.Term, LastIndex: raftStatus.LastIndex, Applied: raftStatus.Applied, UptimeMS: time.Since(svc.opts.Started).Milliseconds()}
	if svc.cluster.Config() != nil {
		info.ConfigHash = svc.opts.Syncer.ConfigHash()
	}
	if svc.balancer.HasConfig() {
		info.ConfigLoaded = svc.balancer.ProcessStats().ConfigLoadedAt.UTC().Truncate(time.Millisecond)
	}
	return info
}

// QueryNodes returns the nodes of the cluster, each with the details that it reports about itself.
func (svc *Service) QueryNodes(ctx context.Context) []Node {
	infos := map[string]NodeInfo{string(svc.cluster.SelfID()): svc.nodeInfo()}
	dead := map[string]bool{} // nodes that refused the connection; gossip marks them dead only seconds later
	svc.cluster.CallAll(ctx, rpcNodeInfo, func(id string, body []byte, err error) {
		var info NodeInfo
		if dead[id] = errors.Is(err, syscall.ECONNREFUSED); err == nil && cluster.DecodeResponse(body, &info) == nil {
			info.ConfigHash = svc.opts.Syncer.ComparableConfigHash(id, info.ConfigHash)
			infos[id] = info
		}
	})
	nodes, diffs := svc.members(), svc.opts.Syncer.ConfigDiffs()
	for i := range nodes {
		n := &nodes[i]
		n.Info, n.ConfigDiff = infos[n.ID], diffs[n.ID]
		if n.Self {
			n.Since = svc.opts.Started
		} else if n.Alive && dead[n.ID] {
			n.Alive, n.Since = false, time.Now()
		}
	}
	return nodes
}

// localPeerHealthView returns the peers that this node considers unavailable, with the reasons.
func (svc *Service) localPeerHealthView() PeerHealthView {
	v := PeerHealthView{Node: svc.nodeName(), Down: map[string]PeerState{}}
	for _, u := range svc.balancer.UpstreamConfigs() {
		for _, p := range svc.unavailablePeers(u.Key()) {
			v.Down[p.ID] = PeerState{p.State, p.Reason, p.Since.UTC().Round(time.Second)} // round Since, which is recomputed on each call, so that it stays stable
		}
	}
	return v
}

// unavailablePeers returns the peers of an upstream that are not up, without their counters.
func (svc *Service) unavailablePeers(key config.UpstreamKey) (list []Peer) {
	unavailable := svc.balancer.UnavailablePeers(key)
	if len(unavailable) == 0 {
		return nil
	}
	edits, _ := svc.cluster.State().Upstream(key)
	checks := map[string]health.PeerStatus{}
	if slices.ContainsFunc(unavailable, func(p upstream.UnavailablePeer) bool { return p.State == upstream.StateUnhealthy }) {
		for _, c := range svc.balancer.HealthCheckStatus(key) {
			if c.Health == upstream.HealthUnhealthy {
				checks[c.Peer.Addr] = c
			}
		}
	}
	for _, p := range unavailable {
		peer := Peer{Addr: p.AddrText, ID: FormatServerID(p.ID), State: p.State.String()}
		adminState, hasAdminState := edits.AdminStates.Get(state.ServerID(p.AdminStateKey))
		if !hasAdminState {
			adminState, hasAdminState = edits.AdminStates.Get(state.ServerID(p.ServerLineID))
		}
		switch c := checks[p.AddrText]; {
		case p.State == upstream.StateUnavail:
			peer.Reason, peer.Since = maxFailsReason, time.Now().Add(-p.DisabledFor)
		case p.State == upstream.StateEjected:
			peer.Reason, peer.Since = p.Ejection().Reason, p.Ejection().Since
		case p.State == upstream.StateUnhealthy:
			peer.Reason, peer.Since = c.Detail, c.Since
		case p.State == upstream.StateDraining && p.IsTerminating():
			peer.Reason = terminatingReason
		case hasAdminState:
			peer.Reason, peer.Since = cmp.Or(adminState.Reason, "set by "+adminState.Actor), time.UnixMilli(adminState.Since)
		}
		list = append(list, peer)
	}
	return list
}

// HealthViews returns, for each node that responds, the peers that it does not consider up. They are sorted by node.
func (svc *Service) HealthViews(ctx context.Context) []PeerHealthView {
	list := []PeerHealthView{svc.localPeerHealthView()}
	svc.cluster.CallAll(ctx, rpcPeerHealthView, func(_ string, response []byte, err error) {
		var v PeerHealthView
		if err == nil && cluster.DecodeResponse(response, &v) == nil {
			list = append(list, v)
		}
	})
	slices.SortFunc(list, func(a, b PeerHealthView) int { return cmp.Compare(a.Node, b.Node) })
	return list
}

// localAPIGet serves a GET request to this node's API.
func (svc *Service) localAPIGet(ctx context.Context, path string) (resp APIResponse, err error) {
	status, response := svc.opts.ServeLocalAPIGet(ctx, path)
	text, err := json.Marshal(response)
	return APIResponse{Status: status, Body: text}, err
}

// QueryAPI sends a GET request to the API of the node with the given name or ID. The path is relative to the API location.
func (svc *Service) QueryAPI(ctx context.Context, node, path string) (resp APIResponse, err error) {
	member, err := svc.findMember(node)
	if err != nil {
		return resp, err
	}
	if member.Self {
		return svc.localAPIGet(ctx, path)
	}
	err = svc.callMember(ctx, member, rpcAPIGet, []byte(path), &resp)
	return resp, err
}

// findMember returns the node with the given name or ID.
func (svc *Service) findMember(node string) (Node, error) {
	list := svc.members()
	i := slices.IndexFunc(list, func(m Node) bool { return m.DisplayName() == node || m.ID == node })
	if i < 0 {
		return Node{}, Errorf(NodeNotFound, "node %q not found", node)
	}
	return list[i], nil
}

// callMember sends an RPC to another node and decodes the response.
func (svc *Service) callMember(ctx context.Context, m Node, method string, body []byte, into any) error {
	response, err := svc.cluster.Call(ctx, m.ID, method, body)
	callErr, isCallErr := errors.AsType[*transport.CallError](err)
	handlerErr, isHandlerErr := errors.AsType[*transport.HandlerError](err)
	switch {
	case err == nil:
		err = cluster.DecodeResponse(response, into)
	case isCallErr && callErr.HandlerNotRun && isHandlerErr:
		return Errorf(NodeVersionsTooOld, "node %q runs an older version of weir that does not support this request", m)
	case isHandlerErr:
		return Errorf(Conflict, "node %q rejected the request: %s", m, handlerErr)
	}
	if err != nil {
		return Errorf(NodeUnreachable, "node %q is unreachable: %v", m, err)
	}
	return nil
}
