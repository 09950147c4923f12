package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// The path prefix of weir's extensions to the NGINX Plus API. They describe the whole cluster, from any node.
const clusterAPIName, clusterAPIVersion = "weir", "1"

// clusterEndpoints returns weir's own routes. Those without a description are node-local, for queries from other nodes.
func clusterEndpoints() []endpoint {
	of := func(summary string, response any, query ...string) description {
		return description{summary: summary, response: response, query: query}
	}
	named := func(summary, names string, response any) description {
		return description{summary: summary, pathParams: names, response: response}
	}
	return []endpoint{
		{path: "", get: listClusterEndpoints, description: of("what there is", []string{})},
		{path: "openapi", get: openAPIDocument, description: of("this document", nil)},
		{path: "nodes", get: withNode(nodes), description: of("every node", []control.NodeState{})},
		{path: "nodes/*/9", get: proxyToNode, description: named("what a node answers to /9", "node", nil)},
		{path: "nodes/*/9/**", get: proxyToNode, description: named("what a node answers to /9/{path}", "node path", nil)},
		{path: "upstreams", get: withNode(clusterUpstreams), description: of("every server, as each node sees it", []clusterUpstream{}, "name")},
		{path: "changes", get: withNode(changes), description: of("the last changes of servers", []control.Change{}, "limit")},
		{path: "changes/*/undo", post: undo, description: description{summary: "takes a change back", pathParams: "index", query: []string{"reason"}, response: control.Change{}}},
		{path: "configuration", get: withNode(configurations), description: of("who runs which configuration", []configuration{})},
		{path: "keys", get: withNode(keys), description: of("the rings of keys, without the keys", []keyRing{})},
		{path: "certificates", get: withNode(certificates), description: of("the certificates that nodes show", []certificate{})},
		{path: "requests", get: withNode(requests), description: of("the last requests of trace_requests", []tracedRequest{})},
		{path: "requests/*", get: withNode(requests), description: named("the way of a request", "id", tracedRequest{})},
		{path: "events", get: streamEvents, description: of("what is new, as server-sent events", http.HandlerFunc(nil))},
		{path: "here/figures", get: localStats},
		{path: "here/requests", get: localRequests},
		{path: "here/requests/*", get: localRequests},
		{path: "here/certificates", get: localCertificates},
	}
}

// listClusterEndpoints responds with the top-level names of weir's own routes.
func listClusterEndpoints(*call) (int, any, error) {
	names := []string{}
	for _, e := range clusterEndpoints() {
		if e.summary != "" && e.path != "" && !strings.Contains(e.path, "/") {
			names = append(names, e.path)
		}
	}
	slices.Sort(names)
	return http.StatusOK, names, nil
}

func nodes(c *call, n control.Node) (any, error) { return n.Nodes(c.r.Context()), nil }

// withNode returns an action that calls object with the node and responds with the result.
func withNode(object func(*call, control.Node) (any, error)) action {
	return func(c *call) (int, any, error) {
		node, err := c.requireNode()
		if err != nil {
			return 0, nil, err
		}
		o, err := object(c, node)
		return http.StatusOK, o, err
	}
}

// proxyToNode forwards an NGINX Plus API request to the node named in the path.
func proxyToNode(c *call) (int, any, error) {
	node, err := c.requireNode()
	if err != nil {
		return 0, nil, err
	}
	path := "9/" + strings.Join(c.pathArgs[1:], "")
	if c.r.URL.RawQuery != "" {
		path += "?" + c.r.URL.RawQuery
	}
	resp, err := node.QueryNode(c.r.Context(), c.pathArgs[0], path)
	if err != nil {
		return 0, nil, fromQueryError(err)
	}
	return resp.Status, resp.Body, nil
}

// fromQueryError converts the error from querying another node to an API error.
func fromQueryError(err error) error {
	f, ok := errors.AsType[*control.Failure](err)
	if !ok {
		return err
	}
	status := map[control.Code]int{control.NodeNotFound: http.StatusNotFound, control.NodesOutdated: http.StatusNotImplemented}[f.Code]
	return fail(cmp.Or(status, http.StatusGatewayTimeout), string(f.Code), "%s", f.Text)
}

// Get serves a GET request for a path relative to the API location.
func (s *Server) Get(ctx context.Context, path string) (status int, resp any) {
	at, err := url.Parse("/" + path)
	if err != nil {
		return http.StatusNotFound, pathNotFound().body()
	}
	return s.respond(http.Header{}, (&http.Request{Method: http.MethodGet, URL: at, Header: http.Header{}}).WithContext(ctx), segments(at.Path, "/"), false)
}

// clusterUpstream is an upstream as all nodes see it.
type clusterUpstream struct {
	Name     string          `json:"name"`
	Protocol string          `json:"protocol"`
	Servers  []clusterServer `json:"servers"`
}

// clusterServer is one address of a server. Its state is the one that most nodes see; on a tie, the worse one.
type clusterServer struct {
	ID     uint64  `json:"id"`
	Parent *uint64 `json:"parent,omitempty"` // the server whose name resolved to this address
	Server string  `json:"server"`
	Name   string  `json:"name"`
	control.PeerView
	Weight int        `json:"weight"`
	Backup bool       `json:"backup"`
	Route  string     `json:"route"`
	Views  []nodeView `json:"views"`
}

// nodeView is one node's view of a peer.
type nodeView struct {
	Node string `json:"node"`
	control.PeerView
}

func clusterUpstreams(c *call, n control.Node) (any, error) {
	return c.clusterUpstreams(c.r.URL.Query().Get("name"), sortedViews(c.r.Context(), n)), nil
}

// sortedViews returns the views of all nodes, sorted by node name.
func sortedViews(ctx context.Context, n control.Node) []control.View {
	views := n.Views(ctx)
	slices.SortFunc(views, func(a, b control.View) int { return strings.Compare(a.Node, b.Node) })
	return views
}

// clusterUpstreams merges the nodes' views of one upstream, or of all if name is empty.
func (s *Server) clusterUpstreams(name string, views []control.View) []clusterUpstream {
	out := []clusterUpstream{}
	for _, u := range s.Balancer.Upstreams("") {
		if name == "" || u.Config.Name == name {
			protocol, called := u.Config.Key().Split()
			out = append(out, clusterUpstream{called, protocol, s.clusterServers(&u, views)})
		}
	}
	return out
}

func (s *Server) clusterServers(u *lb.UpstreamStatus, views []control.View) []clusterServer {
	healthy := map[string]time.Time{} // healthy since, by address
	for _, p := range s.Balancer.HealthCheckStatus(u.Config.Key()) {
		healthy[p.Peer.Addr] = p.Since.UTC().Truncate(time.Millisecond)
	}
	routes := map[upstream.ServerID]string{}
	for i := range u.Servers {
		if s := &u.Servers[i]; s.Route != "" {
			routes[s.LineID(u.Config.Key())] = s.Route
		}
	}
	list := make([]clusterServer, 0, len(u.Pool.Peers))
	for i := range u.Pool.Peers {
		p := &u.Pool.Peers[i]
		s := clusterServer{ID: numericID(p.ID), Server: p.Addr, Name: p.Server, Weight: p.Weight, Backup: p.Backup, Route: routes[p.Line], Views: make([]nodeView, 0, len(views))}
		if p.ID != p.Line {
			line := numericID(p.Line)
			s.Parent = &line
		}
		id := control.HexID(p.ID)
		for _, v := range views {
			seen, notUp := v.Down[id]
			if !notUp {
				seen.State = upstream.StateUp.String()
			}
			s.Views = append(s.Views, nodeView{v.Node, seen})
		}
		if s.PeerView = majorityView(s.Views); s.State == upstream.StateUp.String() {
			s.Since = healthy[p.Addr]
		}
		list = append(list, s)
	}
	return list
}

// majorityView returns the state that most nodes see. Up loses a tie.
func majorityView(views []nodeView) (majority control.PeerView) {
	best := 0
	for _, v := range views {
		n := 0
		for _, o := range views {
			if o.State == v.State {
				n++
			}
		}
		if n > best || n == best && majority.State == upstream.StateUp.String() {
			majority, best = v.PeerView, n
		}
	}
	return majority
}

// The default and maximum number of listed changes.
const defaultListLimit, maxChanges = 50, 1000

func changes(c *call, n control.Node) (any, error) {
	limit := defaultListLimit
	if text := c.r.URL.Query().Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > maxChanges {
			return nil, fail(http.StatusBadRequest, "BadParameter", "limit is not a number from 1 to %d", maxChanges)
		}
	}
	c.catchUp()
	return n.Changes(limit), nil
}

// undo reverts a change and responds with the reverting change.
func undo(c *call) (int, any, error) {
	index, err := strconv.ParseUint(c.pathArgs[0], 10, 64)
	if err != nil {
		return 0, nil, notFound("ChangeNotFound", "change")
	}
	index, err = c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		return n.Undo(c.r.Context(), opts, index)
	})
	if f, is := errors.AsType[*failure](err); is && f.Status == http.StatusConflict {
		f.Code = "ChangedSince"
	}
	if err != nil {
		return 0, nil, err
	}
	list := (*c.node.Load()).Changes(maxChanges)
	i := slices.IndexFunc(list, func(made control.Change) bool { return made.Index == index })
	if i < 0 {
		return http.StatusNoContent, nil, nil // a thousand later changes have displaced it
	}
	return http.StatusOK, list[i], nil
}

// configuration compares a node's configuration with that of the queried node.
type configuration struct {
	Node    string    `json:"node"`
	Hash    string    `json:"hash"`
	Same    bool      `json:"same"`
	Since   time.Time `json:"since,omitzero"`
	Differs []string  `json:"differs"`
}

func configurationOf(n *control.NodeState, all []control.NodeState) configuration {
	o := configuration{Node: n.Name, Hash: n.Configuration, Since: n.Loaded, Differs: []string{}}
	o.Same = slices.ContainsFunc(all, func(own control.NodeState) bool { return own.Self && own.Configuration == n.Configuration })
	if n.Differs != "" {
		o.Differs = append(o.Differs, n.Differs)
	}
	return o
}

func configurations(c *call, n control.Node) (any, error) {
	nodes, list := n.Nodes(c.r.Context()), []configuration{}
	for i := range nodes {
		list = append(list, configurationOf(&nodes[i], nodes))
	}
	return list, nil
}

// keyRing describes a key ring without its secrets.
type keyRing struct {
	Ring string `json:"ring"`
	Keys []key  `json:"keys"`
}

type key struct {
	ID    uint16    `json:"id"`
	Since time.Time `json:"since"`
	Use   string    `json:"use"` // "seals" (encrypts and decrypts) or "opens" (only decrypts)
}

func keys(_ *call, n control.Node) (any, error) {
	list := []keyRing{}
	for _, r := range n.Status().Rings {
		ring := keyRing{r.Ring, []key{}}
		for _, k := range r.Keys {
			use := "opens"
			if k.State == "active" {
				use = "seals"
			}
			ring.Keys = append(ring.Keys, key{k.ID, k.Since.UTC(), use})
		}
		list = append(list, ring)
	}
	return list, nil
}

// certificate is a TLS certificate that a node presents to clients.
type certificate struct {
	Node     string    `json:"node"`
	Names    []string  `json:"names"`
	NotAfter time.Time `json:"not_after"`
	Issuer   string    `json:"issuer"`
	File     string    `json:"file"` // as configured
}

func localCertificates(c *call) (int, any, error) {
	list := []certificate{}
	for _, o := range c.Balancer.Certificates() {
		list = append(list, certificate{Names: o.Names, NotAfter: o.Until.UTC(), Issuer: o.Issuer, File: o.File})
	}
	return http.StatusOK, list, nil
}

func certificates(c *call, n control.Node) (any, error) {
	all := []certificate{}
	queryAllNodes(c.r.Context(), n, "certificates", func(node string, text []byte) {
		var list []certificate
		if json.Unmarshal(text, &list) != nil {
			return
		}
		for _, o := range list {
			o.Node = node
			all = append(all, o)
		}
	})
	slices.SortStableFunc(all, func(a, b certificate) int {
		return cmp.Or(a.NotAfter.Compare(b.NotAfter), strings.Compare(a.Node, b.Node))
	})
	return all, nil
}

// tracedRequest is a request trace with the node that received the request.
type tracedRequest struct {
	Node string `json:"node"`
	*lb.Traced
}

// localRequests responds with this node's request traces, or the one named in the path.
func localRequests(c *call) (int, any, error) {
	list := []tracedRequest{}
	for _, o := range c.Balancer.Traces(strings.Join(c.pathArgs, "")) {
		list = append(list, tracedRequest{Traced: o})
	}
	return http.StatusOK, list[:min(len(list), defaultListLimit)], nil
}

// requests returns the request traces of all nodes.
func requests(c *call, n control.Node) (any, error) {
	all := []tracedRequest{}
	queryAllNodes(c.r.Context(), n, strings.Join(append([]string{"requests"}, c.pathArgs...), "/"), func(node string, text []byte) {
		var list []tracedRequest
		if json.Unmarshal(text, &list) != nil {
			return
		}
		for _, o := range list {
			o.Node, o.URI = node, lb.RedactURI(o.URI) // older versions send the URI unredacted
			all = append(all, o)
		}
	})
	if len(c.pathArgs) > 0 {
		if len(all) == 0 {
			return nil, notFound("RequestNotFound", "request")
		}
		return all[0], nil
	}
	slices.SortStableFunc(all, func(a, b tracedRequest) int { return b.Time.Compare(a.Time) })
	return all[:min(len(all), defaultListLimit)], nil
}
