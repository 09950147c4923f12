package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/release"
)

// The path prefix of weir's extensions to the NGINX Plus API. On any node, these endpoints describe the whole cluster.
const clusterAPIName, clusterAPIVersion = "weir", "1"

// clusterEndpoints returns weir's extensions to the NGINX Plus API. Endpoints without OpenAPI metadata are internal:
// other nodes query them for this node's data.
func clusterEndpoints() []endpoint {
	doc := func(summary string, response any, query ...string) endpointDoc {
		return endpointDoc{summary, query, response}
	}
	return append([]endpoint{
		{path: "", get: listClusterEndpoints, endpointDoc: doc("List the endpoints", []string{})},
		{path: "openapi", get: openAPIDocument, endpointDoc: doc("Get this OpenAPI document", nil)},
		{path: "access", get: getAccess, endpointDoc: doc("Get what this API location allows", accessObject{})},
		{path: "health", get: withAdminService(getHealthSummary), endpointDoc: doc("Get the health summary of the cluster", admin.Health{})},
		{path: "history", get: withAdminService(getMetricsHistory), endpointDoc: doc("Get time series of the last 24 hours", admin.TimeSeries{}, "range", "kind", "protocol", "name", "location", "by", "columns", "step")},
		{path: "history/events", get: withAdminService(listHistoryEvents), endpointDoc: doc("List the events of the last 24 hours, newest first", admin.EventList{}, "range", "kind", "object", "limit")},
		{path: "cluster", get: withAdminService(getClusterSummary), endpointDoc: doc("Get the cluster's leader, quorum and virtual IPs", clusterObject{})},
		{path: "nodes", get: withAdminService(listNodes), endpointDoc: doc("List the nodes of the cluster", []nodeObject{})},
		{path: "nodes/{node}/9", get: withAdminService(proxyToNode), endpointDoc: doc("List a node's NGINX Plus API endpoints", nil)},
		{path: "nodes/{node}/9/{path...}", get: withAdminService(proxyToNode), endpointDoc: doc("Forward a GET request to a node's NGINX Plus API", nil)},
		{path: "upstreams", get: withAdminService(clusterUpstreams), endpointDoc: doc("List upstream servers with their state on each node", []clusterUpstreamStatus{}, "name")},
		{path: "servers", get: withAdminService(listServers), endpointDoc: doc("Search upstream servers, with each node's counters", serverPage{}, "upstream", "protocol", "id", "search", "offset", "limit")},
		{path: "releases", get: withAdminService(listCanaryReleases), endpointDoc: doc("List the active and the recent canary releases, newest first", []release.Status{})},
		{path: "releases/{upstream}", post: withAdminService(startCanaryRelease), endpointDoc: doc(`Start a canary release; the body requires "to" and may set steps, interval_ms, min_requests and latency_ratio`, release.Status{}, "reason")},
		{path: "releases/{upstream}/{action}", post: withAdminService(runCanaryReleaseAction), endpointDoc: doc("Pause, resume, promote or abort a canary release", release.Status{}, "reason")},
		{path: "keyvals", get: listKeyvalZones, endpointDoc: doc("List the key-value zones", []keyvalZoneObject{})},
		{path: "keyvals/{zone}", get: searchKeyvalEntries, endpointDoc: doc("Search the entries of a key-value zone; needs details=on", keyvalEntryPage{}, "search", "offset", "limit")},
		{path: "changes", get: withAdminService(listChanges), endpointDoc: doc("List recent server changes, newest first", []admin.ServerChangeRecord{}, "limit")},
		{path: "changes/{index}/undo", post: undoChange, endpointDoc: doc("Undo a server change", admin.ServerChangeRecord{}, "reason")},
		{path: "configuration", get: withAdminService(compareNodeConfigs), endpointDoc: doc("Compare the configurations of all nodes", []nodeConfigComparison{})},
		{path: "keys", get: withAdminService(listKeyRings), endpointDoc: doc("List the key rings, without their secrets", []keyRingObject{})},
		{path: "certificates", get: withAdminService(listCertificates), endpointDoc: doc("List the TLS certificates of all nodes", []certificateObject{})},
		{path: "certificates/{name}/renew", post: renewCertificate, endpointDoc: doc("Order a new certificate from the ACME CA now", certRenewalResponse{})},
		{path: "requests", get: withAdminService(listRequestTraces), endpointDoc: doc("List recent failed, retried or slow requests", []admin.TracedRequest{}, admin.TraceFilterNames()...)},
		{path: "requests/{id}", get: withAdminService(listRequestTraces), endpointDoc: doc("Get the trace of one request", admin.TracedRequest{})},
		{path: "routes", get: withAdminService(getRouteStats), endpointDoc: doc("Get the statistics of virtual servers, locations and upstreams", admin.RouteStatsList{}, "kind", "node", "idle")},
		{path: "top", get: withAdminService(getTopClientsAndPaths), endpointDoc: doc("List the top clients and paths; needs details=on", admin.TopRankings{}, "limit")},
		{path: "events", get: withAdminService(streamEvents), endpointDoc: doc("Stream cluster updates as server-sent events", http.HandlerFunc(nil))},
		{path: "here/figures", get: getLocalTrafficStats},
		{path: "here/requests", get: listLocalRequestTraces},
		{path: "here/requests/{id}", get: listLocalRequestTraces},
		{path: "here/servers", get: localServerCounters},
		{path: "here/certificates", get: withAdminService(listLocalCertificates)},
	}, sharedConfigEndpoints()...)
}

// listClusterEndpoints responds with the top-level names of weir's own routes.
func listClusterEndpoints(*apiCall) (any, error) {
	names := []string{}
	for _, e := range clusterEndpoints() {
		if e.summary != "" && e.path != "" && !strings.Contains(e.path, "/") {
			names = append(names, e.path)
		}
	}
	slices.Sort(names)
	return names, nil
}

// withAdminService returns a handler that calls do, or responds with 503 if the node's admin service is not set yet.
func withAdminService(do endpointHandler) endpointHandler {
	return func(c *apiCall) (any, error) {
		if err := c.requireAdminService(); err != nil {
			return nil, err
		}
		return do(c)
	}
}

// clusterObject is the API's JSON form of part of admin.ClusterStatus. Name is empty on a standalone node.
type clusterObject struct {
	Name       string            `json:"name,omitempty"`
	Leader     string            `json:"leader,omitempty"`
	Quorum     bool              `json:"quorum"`
	VirtualIPs []virtualIPObject `json:"virtual_ips"`
}

type virtualIPObject struct {
	Address string   `json:"address"`
	Nodes   []string `json:"nodes"`             // nodes that hold the virtual IP
	Problem string   `json:"problem,omitempty"` // why this node cannot hold the virtual IP
}

func getClusterSummary(c *apiCall) (any, error) {
	return clusterObjectOf(c.admin.Status().Cluster), nil
}

func clusterObjectOf(status *admin.ClusterStatus) clusterObject {
	out := clusterObject{Quorum: true, VirtualIPs: []virtualIPObject{}}
	if status == nil {
		return out
	}
	out.Name, out.Quorum = status.Name, status.Quorum
	if status.Leader != nil {
		out.Leader = status.Leader.String()
	}
	for _, v := range status.VirtualIPs {
		o := virtualIPObject{v.Address, []string{}, v.Problem}
		for _, n := range v.Nodes {
			o.Nodes = append(o.Nodes, n.String())
		}
		out.VirtualIPs = append(out.VirtualIPs, o)
	}
	return out
}

// nodeObject is the API's JSON form of an admin.Node.
type nodeObject struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Addr       string    `json:"address,omitempty"`
	State      string    `json:"state"`
	Since      time.Time `json:"since,omitzero"`
	Role       string    `json:"role"` // Raft role: leader, voter, learner or none; "alone" on a standalone node
	Self       bool      `json:"self"`
	ConfigDiff string    `json:"differs,omitempty"`
	admin.NodeInfo
}

func nodeObjects(nodes []admin.Node) []nodeObject {
	list := []nodeObject{}
	for _, n := range nodes {
		switch {
		case n.Self && n.Name == "": // a standalone node has no name
			n.Role = "alone"
		case n.Role == admin.RoleNonVoter:
			n.Role = "learner"
		}
		n.Info.Applied = max(n.Info.Applied, n.Applied)
		list = append(list, nodeObject{n.DisplayName(), n.ID, n.Addr, n.State(), n.Since.UTC().Truncate(time.Millisecond), n.Role, n.Self, n.ConfigDiff, n.Info})
	}
	return list
}

func listNodes(c *apiCall) (any, error) { return nodeObjects(c.admin.QueryNodes(c.r.Context())), nil }

// proxyToNode forwards an NGINX Plus API request to the node named in the path.
func proxyToNode(c *apiCall) (any, error) {
	path := "9/" + strings.Join(c.pathParams[1:], "")
	if c.r.URL.RawQuery != "" {
		path += "?" + c.r.URL.RawQuery
	}
	resp, err := c.admin.QueryAPI(c.r.Context(), c.pathParams[0], path)
	c.successStatus = resp.Status
	return resp.Body, nodeQueryErrorToAPIError(err)
}

// nodeQueryTimeout is how long a cluster-wide API request waits for each node's response.
const nodeQueryTimeout = 500 * time.Millisecond

// queryAllNodes concurrently fetches a node-local endpoint from every live node, and calls f with each successful
// response. The calls to f are serialized.
func queryAllNodes[T any](ctx context.Context, a *admin.Service, path string, f func(node string, body T)) {
	ctx, cancel := context.WithTimeout(ctx, nodeQueryTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg task.Group
	for _, n := range a.Members() {
		if !n.Alive {
			continue
		}
		wg.Go(func() {
			var body T
			resp, err := a.QueryAPI(ctx, n.ID, clusterAPIName+"/"+clusterAPIVersion+"/here/"+path)
			if err == nil && resp.Status == http.StatusOK && json.Unmarshal(resp.Body, &body) == nil {
				mu.Lock()
				defer mu.Unlock()
				f(n.DisplayName(), body)
			}
		})
	}
	wg.Wait()
}

// clusterUpstreamStatus is an upstream as all nodes see it.
type clusterUpstreamStatus struct {
	Name     string                `json:"name"`
	Protocol string                `json:"protocol"`
	Servers  []clusterServerStatus `json:"servers"`
}

// clusterServerStatus is one address of an upstream server, as the whole cluster sees it. Its state is the one that most
// nodes report; on a tie, the worse one.
type clusterServerStatus struct {
	ID     uint64  `json:"id"`
	Parent *uint64 `json:"parent,omitempty"` // ID of the server line whose name resolved to this address
	Server string  `json:"server"`
	Name   string  `json:"name"`
	admin.PeerState
	Weight int               `json:"weight"`
	Backup bool              `json:"backup"`
	Route  string            `json:"route"`
	Views  []peerStateOnNode `json:"views"`
}

// peerStateOnNode is the state of an upstream peer as one cluster node reports it.
type peerStateOnNode struct {
	Node string `json:"node"`
	admin.PeerState
}

func clusterUpstreams(c *apiCall) (any, error) {
	return c.clusterUpstreams(c.r.URL.Query().Get("name"), c.admin.HealthViews(c.r.Context())), nil
}

// clusterUpstreams merges the nodes' views of one upstream, or of all if name is empty.
func (s *Server) clusterUpstreams(name string, views []admin.PeerHealthView) []clusterUpstreamStatus {
	out := []clusterUpstreamStatus{}
	for _, u := range s.Balancer.Upstreams("") {
		if name == "" || u.Config.Name == name {
			protocol, bare := u.Config.Key().Split()
			out = append(out, clusterUpstreamStatus{bare, protocol, s.clusterServers(&u, views)})
		}
	}
	return out
}

func (s *Server) clusterServers(u *lb.UpstreamStatus, views []admin.PeerHealthView) []clusterServerStatus {
	healthySince := map[string]time.Time{} // keyed by peer address
	for _, p := range s.Balancer.HealthCheckStatus(u.Config.Key()) {
		healthySince[p.Peer.Addr] = p.Since.UTC().Truncate(time.Millisecond)
	}
	routes := map[upstream.ServerID]string{}
	for i := range u.Servers {
		if s := &u.Servers[i]; s.Route != "" {
			routes[s.LineID(u.Config.Key())] = s.Route
		}
	}
	list := make([]clusterServerStatus, 0, len(u.Pool.Peers))
	for i := range u.Pool.Peers {
		p := &u.Pool.Peers[i]
		s := clusterServerStatus{ID: jsonSafeServerID(p.ID), Server: p.Addr, Name: p.ServerName, Weight: p.Weight, Backup: p.Backup, Route: routes[p.ServerLineID], Views: make([]peerStateOnNode, 0, len(views))}
		if p.ID != p.ServerLineID {
			line := jsonSafeServerID(p.ServerLineID)
			s.Parent = &line
		}
		id := admin.FormatServerID(p.ID)
		for _, v := range views {
			state, notUp := v.Down[id]
			if !notUp {
				state.State = upstream.StateUp.String()
			}
			s.Views = append(s.Views, peerStateOnNode{v.Node, state})
		}
		if s.PeerState = majorityPeerState(s.Views); s.State == upstream.StateUp.String() {
			s.Since = healthySince[p.Addr]
		}
		list = append(list, s)
	}
	return list
}

// majorityPeerState returns the peer state that most nodes report. On a tie, any other state wins over "up".
func majorityPeerState(views []peerStateOnNode) (majority admin.PeerState) {
	best := 0
	for _, v := range views {
		n := 0
		for _, o := range views {
			if o.State == v.State {
				n++
			}
		}
		if n > best || n == best && majority.State == upstream.StateUp.String() {
			majority, best = v.PeerState, n
		}
	}
	return majority
}

// The default and maximum number of entries in a change history response.
const defaultChangeListLimit, maxChangeListLimit = 50, 1000

func listChanges(c *apiCall) (any, error) {
	limit, err := c.limitQueryParam(defaultChangeListLimit, maxChangeListLimit)
	if err != nil {
		return nil, err
	}
	c.catchUpWithLeader()
	return c.admin.RecentChanges(limit), nil
}

// undoChange reverts a change and responds with the reverting change.
func undoChange(c *apiCall) (any, error) {
	index, err := strconv.ParseUint(c.pathParams[0], 10, 64)
	if err != nil {
		return nil, notFound("ChangeNotFound", "change")
	}
	index, err = c.commitChange(func(w admin.WriteOptions) (admin.Result, error) {
		return c.admin.Undo(c.r.Context(), w, index)
	})
	if e, ok := errors.AsType[*apiError](err); ok && e.Status == http.StatusConflict {
		e.Code = "ChangedSince"
	}
	if err != nil {
		return nil, err
	}
	list := c.admin.RecentChanges(maxChangeListLimit)
	i := slices.IndexFunc(list, func(change admin.ServerChangeRecord) bool { return change.Index == index })
	if i < 0 {
		return nil, nil // respond without a body: the change has already left the size-limited history
	}
	return list[i], nil
}

// nodeConfigComparison compares a node's configuration with that of the queried node.
type nodeConfigComparison struct {
	Node    string    `json:"node"`
	Hash    string    `json:"hash"`
	Same    bool      `json:"same"`
	Since   time.Time `json:"since,omitzero"`
	Differs []string  `json:"differs"`
}

func compareNodeConfig(n *nodeObject, all []nodeObject) nodeConfigComparison {
	o := nodeConfigComparison{Node: n.Name, Hash: n.ConfigHash, Since: n.ConfigLoaded, Differs: []string{}}
	o.Same = slices.ContainsFunc(all, func(own nodeObject) bool { return own.Self && own.ConfigHash == n.ConfigHash })
	if n.ConfigDiff != "" {
		o.Differs = append(o.Differs, n.ConfigDiff)
	}
	return o
}

func compareNodeConfigs(c *apiCall) (any, error) {
	nodes, list := nodeObjects(c.admin.QueryNodes(c.r.Context())), []nodeConfigComparison{}
	for i := range nodes {
		list = append(list, compareNodeConfig(&nodes[i], nodes))
	}
	return list, nil
}

// keyRingObject is the API's JSON form of an admin.KeyRing.
type keyRingObject struct {
	Name string          `json:"ring"`
	Keys []ringKeyObject `json:"keys"`
}

type ringKeyObject struct {
	ID    uint16    `json:"id"`
	Since time.Time `json:"since"`
	Use   string    `json:"use"` // what the key is used for: "seals" (encrypts and decrypts) or "opens" (only decrypts)
}

func listKeyRings(c *apiCall) (any, error) {
	list := []keyRingObject{}
	for _, r := range c.admin.KeyRings() {
		ring := keyRingObject{r.Name, []ringKeyObject{}}
		for _, k := range r.Keys {
			use := "opens"
			if k.State == "active" {
				use = "seals"
			}
			ring.Keys = append(ring.Keys, ringKeyObject{k.ID, k.Since.UTC(), use})
		}
		list = append(list, ring)
	}
	return list, nil
}
