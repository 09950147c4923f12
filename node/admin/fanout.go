package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/cluster"
)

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

// queryCluster calls an RPC method on all other nodes, and the function local on this node. The results are in the
// order of Coverage.Nodes.
func queryCluster[T any](ctx context.Context, svc *Service, method string, request any, local func() T) ([]T, Coverage) {
	return queryAllWithTimeout(ctx, svc.members(), newNodeQueryFunc(svc, method, request, local))
}

// newNodeQueryFunc returns a function that calls an RPC method on a node, or local if that is this node.
func newNodeQueryFunc[T any](svc *Service, method string, request any, local func() T) func(context.Context, Node) (T, error) {
	return func(ctx context.Context, n Node) (result T, err error) {
		if n.Self {
			return local(), nil
		}
		body, err := json.Marshal(request)
		if err == nil {
			err = svc.callMember(ctx, n, method, body, &result)
		}
		return result, err
	}
}

// queryAllWithTimeout runs query concurrently for each of the nodes, with a timeout.
func queryAllWithTimeout[T any](ctx context.Context, nodes []Node, query func(context.Context, Node) (T, error)) (results []T, c Coverage) {
	ctx, cancel := context.WithTimeout(ctx, cluster.RPCTimeout)
	defer cancel()
	return queryAll(ctx, nodes, query)
}

// queryAll runs query concurrently for each of the nodes. The caller sets the timeout.
func queryAll[T any](ctx context.Context, nodes []Node, query func(context.Context, Node) (T, error)) (results []T, c Coverage) {
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.DisplayName(), b.DisplayName()) })
	all, errs := make([]T, len(nodes)), make([]error, len(nodes))
	var wg task.Group
	for i, n := range nodes {
		wg.Go(func() { all[i], errs[i] = query(ctx, n) })
	}
	wg.Wait()
	c = Coverage{Nodes: []string{}, Missing: []MissingNode{}}
	for i := range nodes {
		switch name := nodes[i].DisplayName(); {
		case errs[i] == nil:
			results, c.Nodes = append(results, all[i]), append(c.Nodes, name)
		case CodeOf(errs[i]) == NodeVersionsTooOld:
			c.Missing = append(c.Missing, MissingNode{name, ReasonOlderVersion})
		default:
			c.Missing = append(c.Missing, MissingNode{name, ReasonUnreachable})
		}
	}
	return results, c
}

// registerQueryHandler registers local as the handler of an RPC method that queryCluster calls with a request of type R.
func registerQueryHandler[R, T any](svc *Service, method string, local func(R) T) {
	svc.cluster.HandleJSON(method, func(_ context.Context, body string) (any, error) {
		var request R
		if err := json.Unmarshal([]byte(body), &request); err != nil {
			return nil, err
		}
		return local(request), nil
	})
}
