package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/jsonrename"
	"github.com/weir-lb/weir/node/transport"
)

// For a cluster-wide view, a node queries all others concurrently for their local data. A node that times out or runs an older
// version is listed without its data.

// Coverage lists the nodes whose data is included in the result of a cluster-wide query, and those whose data is
// missing. Both lists are sorted by name.
type Coverage struct {
	Nodes   []string      `json:"nodes"`
	Missing []MissingNode `json:"missing"`
}

// MissingNode is a node whose data is missing from a cluster-wide query result.
type MissingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"` // ReasonUnreachable or ReasonOlderVersion
}

// The reasons why a node is missing from a cluster-wide query result.
const (
	ReasonUnreachable  = "unreachable"
	ReasonOlderVersion = "runs an older version"
)

// Query asks nodes for their part of a cluster-wide view. Request and Response are node-to-node formats.
type Query[Request, Response any] struct {
	// Timeout limits All. It is transport.RPCTimeout by default.
	Timeout time.Duration

	local  func(Request) Response
	remote func(ctx context.Context, n Node, request Request, into *Response) error
}

// NewQuery returns the query that calls an RPC method, and makes this node answer it with local. The cluster must not be open yet.
func NewQuery[Request, Response any](env *Env, method string, local func(Request) Response) *Query[Request, Response] {
	env.Cluster.HandleJSON(method, func(_ context.Context, body string) (any, error) {
		var request Request
		if err := jsonrename.Wire.Unmarshal([]byte(cmp.Or(body, "null")), &request); err != nil {
			return nil, err
		}
		return local(request), nil
	})
	remote := func(ctx context.Context, n Node, request Request, into *Response) error {
		body, err := jsonrename.Wire.Marshal(request)
		if err != nil {
			return err
		}
		return env.CallNode(ctx, n, method, body, into)
	}
	return &Query[Request, Response]{Timeout: transport.RPCTimeout, local: local, remote: remote}
}

// Node queries one node, which may be this one. The caller sets the timeout.
func (q *Query[Request, Response]) Node(ctx context.Context, n Node, request Request) (Response, error) {
	if n.Self {
		return q.local(request), nil
	}
	var response Response
	err := q.remote(ctx, n, request, &response)
	return response, err
}

// All queries nodes concurrently. The responses are in the order of Coverage.Nodes.
func (q *Query[Request, Response]) All(ctx context.Context, nodes []Node, request Request) ([]Response, Coverage) {
	return Collect(ctx, nodes, q.Timeout, func(ctx context.Context, n Node) (Response, error) { return q.Node(ctx, n, request) })
}

// Collect is Query.All for a query of several steps, such as one with pages.
func Collect[T any](ctx context.Context, nodes []Node, timeout time.Duration, query func(context.Context, Node) (T, error)) ([]T, Coverage) {
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.DisplayName(), b.DisplayName()) })
	var results []T
	coverage := Coverage{Nodes: []string{}, Missing: []MissingNode{}}
	for i, response := range transport.QueryAllWithin(ctx, timeout, nodes, query) {
		name := nodes[i].DisplayName()
		switch {
		case response.Err == nil:
			results = append(results, response.Value)
			coverage.Nodes = append(coverage.Nodes, name)
		case CodeOf(response.Err) == NodeVersionsTooOld:
			coverage.Missing = append(coverage.Missing, MissingNode{Node: name, Reason: ReasonOlderVersion})
		default:
			coverage.Missing = append(coverage.Missing, MissingNode{Node: name, Reason: ReasonUnreachable})
		}
	}
	return results, coverage
}

// CallNode sends an RPC to another node and decodes the response.
func (env *Env) CallNode(ctx context.Context, m Node, method string, body []byte, into any) error {
	response, err := env.Cluster.Call(ctx, m.ID, method, body)
	handlerErr, isHandlerErr := errors.AsType[*transport.HandlerError](err)
	switch {
	case err == nil:
		err = transport.DecodeResponse(response, into)
	case transport.IsUnsupported(err):
		return Errorf(NodeVersionsTooOld, "node %q runs an older version of weir that does not support this request", m)
	case isHandlerErr:
		return Errorf(Conflict, "node %q rejected the request: %s", m, handlerErr)
	}
	if err != nil {
		return &Error{Code: NodeUnreachable, Text: fmt.Sprintf("node %q is unreachable: %v", m, err), cause: err}
	}
	return nil
}
