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

// Below this name stands what weir tells beyond the contract: of the whole cluster, on whichever node.
const ownName, ownVersion = "weir", "1"

// ownEndpoints are all there are of it. Those without a description are of this node alone; other nodes ask for them.
func ownEndpoints() []endpoint {
	of := func(about string, gives any, query ...string) description {
		return description{about: about, gives: gives, query: query}
	}
	named := func(about, names string, gives any) description {
		return description{about: about, names: names, gives: gives}
	}
	return []endpoint{
		{path: "", get: ownNames, description: of("what there is", []string{})},
		{path: "openapi", get: document, description: of("this document", nil)},
		{path: "nodes", get: withHand(nodes), description: of("every node", []control.NodeState{})},
		{path: "nodes/*/9", get: ofNode, description: named("what a node answers to /9", "node", nil)},
		{path: "nodes/*/9/**", get: ofNode, description: named("what a node answers to /9/{path}", "node path", nil)},
		{path: "upstreams", get: withHand(clusterUpstreams), description: of("every server, as each node sees it", []clusterUpstream{}, "name")},
		{path: "changes", get: withHand(changes), description: of("the last changes of servers", []control.Change{}, "limit")},
		{path: "changes/*/undo", post: undo, description: description{about: "takes a change back", names: "index", query: []string{"reason"}, gives: control.Change{}}},
		{path: "configuration", get: withHand(configurations), description: of("who runs which configuration", []configuration{})},
		{path: "keys", get: withHand(keys), description: of("the rings of keys, without the keys", []keyRing{})},
		{path: "certificates", get: withHand(certificates), description: of("the certificates that nodes show", []certificate{})},
		{path: "requests", get: withHand(requests), description: of("the last requests of trace_requests", []tracedRequest{})},
		{path: "requests/*", get: withHand(requests), description: named("the way of a request", "id", tracedRequest{})},
		{path: "events", get: readEvents, description: of("what is new, as server-sent events", http.HandlerFunc(nil))},
		{path: "here/figures", get: ownFigures},
		{path: "here/requests", get: ownRequests},
		{path: "here/requests/*", get: ownRequests},
		{path: "here/certificates", get: ownCertificates},
	}
}

// ownNames lists what stands below our name.
func ownNames(*call) (int, any, error) {
	names := []string{}
	for _, e := range ownEndpoints() {
		if e.about != "" && e.path != "" && !strings.Contains(e.path, "/") {
			names = append(names, e.path)
		}
	}
	slices.Sort(names)
	return http.StatusOK, names, nil
}

func nodes(c *call, n control.Node) (any, error) { return n.Nodes(c.r.Context()), nil }

// withHand answers with what the node knows of the cluster.
func withHand(object func(*call, control.Node) (any, error)) action {
	return func(c *call) (int, any, error) {
		node, err := c.hand()
		if err != nil {
			return 0, nil, err
		}
		o, err := object(c, node)
		return http.StatusOK, o, err
	}
}

// ofNode answers with what a node says of itself, in the words of the contract.
func ofNode(c *call) (int, any, error) {
	node, err := c.hand()
	if err != nil {
		return 0, nil, err
	}
	path := "9/" + strings.Join(c.names[1:], "")
	if c.r.URL.RawQuery != "" {
		path += "?" + c.r.URL.RawQuery
	}
	told, err := node.Ask(c.r.Context(), c.names[0], path)
	if err != nil {
		return 0, nil, notTold(err)
	}
	return told.Status, told.Body, nil
}

// notTold makes a failure of why a node says nothing.
func notTold(err error) error {
	f, ok := errors.AsType[*control.Failure](err)
	if !ok {
		return err
	}
	status := map[control.Code]int{control.NodeNotFound: http.StatusNotFound, control.NodesOlder: http.StatusNotImplemented}[f.Code]
	return fail(cmp.Or(status, http.StatusGatewayTimeout), string(f.Code), "%s", f.Text)
}

// Get answers a request to read something, at a path behind the location's.
func (s *Server) Get(ctx context.Context, path string) (status int, answer any) {
	at, err := url.Parse("/" + path)
	if err != nil {
		return http.StatusNotFound, pathNotFound().body()
	}
	return s.reply(http.Header{}, (&http.Request{Method: http.MethodGet, URL: at, Header: http.Header{}}).WithContext(ctx), segments(at.Path, "/"), false)
}

// clusterUpstream is an upstream as all nodes see it.
type clusterUpstream struct {
	Name     string          `json:"name"`
	Protocol string          `json:"protocol"`
	Servers  []clusterServer `json:"servers"`
}

// clusterServer is one address of a server. Its state is the one that most nodes see, and of those seen by as many the worse.
type clusterServer struct {
	ID     uint64  `json:"id"`
	Parent *uint64 `json:"parent,omitempty"` // the server whose name led to the address
	Server string  `json:"server"`
	Name   string  `json:"name"`
	control.PeerView
	Weight int        `json:"weight"`
	Backup bool       `json:"backup"`
	Route  string     `json:"route"`
	Views  []nodeView `json:"views"`
}

// nodeView is what one node sees.
type nodeView struct {
	Node string `json:"node"`
	control.PeerView
}

func clusterUpstreams(c *call, n control.Node) (any, error) {
	return c.clusterUpstreams(c.r.URL.Query().Get("name"), sortedViews(c.r.Context(), n)), nil
}

// sortedViews are what all nodes see, by their names.
func sortedViews(ctx context.Context, n control.Node) []control.View {
	views := n.Views(ctx)
	slices.SortFunc(views, func(a, b control.View) int { return strings.Compare(a.Node, b.Node) })
	return views
}

// clusterUpstreams joins what nodes see of an upstream, "" for all.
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
	healthy := map[string]time.Time{} // since when
	for _, p := range s.Balancer.Checked(u.Config.Key()) {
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
		s := clusterServer{ID: numberOf(p.ID), Server: p.Addr, Name: p.Server, Weight: p.Weight, Backup: p.Backup, Route: routes[p.Line], Views: make([]nodeView, 0, len(views))}
		if p.ID != p.Line {
			line := numberOf(p.Line)
			s.Parent = &line
		}
		id := control.HexID(p.ID)
		for _, v := range views {
			seen, troubled := v.Down[id]
			if !troubled {
				seen.State = upstream.StateUp.String()
			}
			s.Views = append(s.Views, nodeView{v.Node, seen})
		}
		if s.PeerView = verdict(s.Views); s.State == upstream.StateUp.String() {
			s.Since = healthy[p.Addr]
		}
		list = append(list, s)
	}
	return list
}

// verdict is what most nodes see.
func verdict(views []nodeView) (most control.PeerView) {
	best := 0
	for _, v := range views {
		n := 0
		for _, o := range views {
			if o.State == v.State {
				n++
			}
		}
		if n > best || n == best && most.State == upstream.StateUp.String() {
			most, best = v.PeerView, n
		}
	}
	return most
}

// Bounds of how many changes are told.
const usualChanges, mostChanges = 50, 1000

func changes(c *call, n control.Node) (any, error) {
	limit := usualChanges
	if text := c.r.URL.Query().Get("limit"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 || limit > mostChanges {
			return nil, fail(http.StatusBadRequest, "BadParameter", "limit is not a number from 1 to %d", mostChanges)
		}
	}
	c.catchUp()
	return n.Changes(limit), nil
}

// undo takes a change back, and answers with the change that does so.
func undo(c *call) (int, any, error) {
	index, err := strconv.ParseUint(c.names[0], 10, 64)
	if err != nil {
		return 0, nil, notFound("ChangeNotFound", "change")
	}
	index, err = c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		return n.Undo(c.r.Context(), by, index)
	})
	if f, is := errors.AsType[*failure](err); is && f.Status == http.StatusConflict {
		f.Code = "ChangedSince"
	}
	if err != nil {
		return 0, nil, err
	}
	list := (*c.node.Load()).Changes(mostChanges)
	i := slices.IndexFunc(list, func(made control.Change) bool { return made.Index == index })
	if i < 0 {
		return http.StatusNoContent, nil, nil // others have made a thousand since
	}
	return http.StatusOK, list[i], nil
}

// configuration is that of a node, beside the one of the node that is asked.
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

// keyRing tells of keys without their secrets.
type keyRing struct {
	Ring string `json:"ring"`
	Keys []key  `json:"keys"`
}

type key struct {
	ID    uint16    `json:"id"`
	Since time.Time `json:"since"`
	Use   string    `json:"use"` // seals, opens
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

// certificate is one that a node shows to clients.
type certificate struct {
	Node     string    `json:"node"`
	Names    []string  `json:"names"`
	NotAfter time.Time `json:"not_after"`
	Issuer   string    `json:"issuer"`
	File     string    `json:"file"` // as configured
}

func ownCertificates(c *call) (int, any, error) {
	list := []certificate{}
	for _, o := range c.Balancer.Certificates() {
		list = append(list, certificate{Names: o.Names, NotAfter: o.Until.UTC(), Issuer: o.Issuer, File: o.File})
	}
	return http.StatusOK, list, nil
}

func certificates(c *call, n control.Node) (any, error) {
	all := []certificate{}
	everywhere(c.r.Context(), n, "certificates", func(node string, text []byte) {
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

// tracedRequest is the way of a request, and where it came in.
type tracedRequest struct {
	Node string `json:"node"`
	*lb.Traced
}

// ownRequests are those that this node has traced, or the one that the path names.
func ownRequests(c *call) (int, any, error) {
	list := []tracedRequest{}
	for _, o := range c.Balancer.Traced(strings.Join(c.names, "")) {
		list = append(list, tracedRequest{Traced: o})
	}
	return http.StatusOK, list[:min(len(list), usualChanges)], nil
}

// requests are those of all nodes.
func requests(c *call, n control.Node) (any, error) {
	all := []tracedRequest{}
	everywhere(c.r.Context(), n, strings.Join(append([]string{"requests"}, c.names...), "/"), func(node string, text []byte) {
		var list []tracedRequest
		if json.Unmarshal(text, &list) != nil {
			return
		}
		for _, o := range list {
			o.Node, o.URI = node, lb.RedactURI(o.URI) // a node of an older version sends it whole
			all = append(all, o)
		}
	})
	if len(c.names) > 0 {
		if len(all) == 0 {
			return nil, notFound("RequestNotFound", "request")
		}
		return all[0], nil
	}
	slices.SortStableFunc(all, func(a, b tracedRequest) int { return b.Time.Compare(a.Time) })
	return all[:min(len(all), usualChanges)], nil
}
