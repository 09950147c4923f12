package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/weir-lb/weir/internal/jsonrename"
	"github.com/weir-lb/weir/node/cluster"
)

// Released versions query each other's HTTP API through one RPC method, which takes a path. The queries that they send this way
// must keep that form. New queries use NewQuery.

const (
	rpcAPIGet       = "show" // takes a path relative to the API location, returns APIResponse
	pathQueryPrefix = "weir/1/here/"
)

// APIResponse is a node's response to an API request that another node forwarded.
type APIResponse struct {
	Status int             `json:"status"`
	Body   json.RawMessage `json:"body"`
}

// NewPathQuery is NewQuery for a query that is sent as a path with a query string.
func NewPathQuery[Response any](env *Env, name string, local func(url.Values) Response) *Query[url.Values, Response] {
	if env.pathQueries == nil {
		env.pathQueries = map[string]func(url.Values) any{}
	}
	env.pathQueries[name] = func(values url.Values) any { return local(values) }
	remote := func(ctx context.Context, n Node, values url.Values, into *Response) error {
		return env.CallPathQuery(ctx, n, strings.TrimSuffix(name+"?"+values.Encode(), "?"), into)
	}
	return &Query[url.Values, Response]{Timeout: cluster.RPCTimeout, local: local, remote: remote}
}

// CallPathQuery sends a path query to another node and decodes the response.
func (env *Env) CallPathQuery(ctx context.Context, n Node, target string, into any) error {
	response, err := env.CallAPI(ctx, n, pathQueryPrefix+target)
	if err != nil {
		return err
	}
	if response.Status != http.StatusOK {
		return Errorf(NodeVersionsTooOld, "node %q runs an older version of weir that does not support this request", n)
	}
	return jsonrename.Wire.Unmarshal(response.Body, into)
}

// LocalPathQuery returns this node's response to a path query, or nil if there is no such query.
func (env *Env) LocalPathQuery(name string, values url.Values) any {
	if local := env.pathQueries[name]; local != nil {
		return local(values)
	}
	return nil
}

// CallAPI sends a GET request to the HTTP API of a node, which may be this one. target is relative to the API location.
func (env *Env) CallAPI(ctx context.Context, n Node, target string) (APIResponse, error) {
	if n.Self {
		return env.serveAPIGet(ctx, target)
	}
	var response APIResponse
	err := env.CallNode(ctx, n, rpcAPIGet, []byte(target), &response)
	return response, err
}

// ServeAPIRequests makes this node answer CallAPI and path queries. get serves a GET request to its HTTP API. The cluster must
// not be open yet.
func (env *Env) ServeAPIRequests(get func(ctx context.Context, target string) (status int, body any)) {
	env.apiGet = get
	env.Cluster.HandleJSON(rpcAPIGet, func(ctx context.Context, target string) (any, error) { return env.serveAPIGet(ctx, target) })
}

func (env *Env) serveAPIGet(ctx context.Context, target string) (APIResponse, error) {
	status := http.StatusOK
	var body any
	if rest, found := strings.CutPrefix(target, pathQueryPrefix); found {
		name, query, _ := strings.Cut(rest, "?")
		values, _ := url.ParseQuery(query) // as in package http, malformed parameters are ignored
		body = jsonrename.Wire.Value(env.LocalPathQuery(name, values))
	}
	if body == nil {
		status, body = env.apiGet(ctx, target)
	}
	text, err := json.Marshal(body)
	return APIResponse{Status: status, Body: text}, err
}
