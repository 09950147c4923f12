package cluster

import "github.com/weir-lb/weir/internal/task"

// Response is one node's response to a query, or the reason why there is none.
type Response[T any] struct {
	Value T
	Err   error
}

// QueryAll calls query for all nodes concurrently, and returns the responses in the order of nodes. Every query of several nodes
// goes through it. The caller bounds the time that query takes.
func QueryAll[Node, T any](nodes []Node, query func(Node) (T, error)) []Response[T] {
	responses := make([]Response[T], len(nodes))
	var queries task.Group
	for i, n := range nodes {
		queries.Go(func() { responses[i].Value, responses[i].Err = query(n) })
	}
	queries.Wait()
	return responses
}
