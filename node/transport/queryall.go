package transport

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-lb/weir/internal/task"
)

// RPCTimeout is how long a node may take to respond to a status RPC.
const RPCTimeout = 500 * time.Millisecond

// MaxFullMeshPeers is the largest number of other nodes that every node may call. In a larger cluster, periodic work involves only a
// node's neighbors.
const MaxFullMeshPeers = 8

// CompareAfter orders IDs as on a ring that begins after self.
func CompareAfter(self, a, b string) int {
	if (a > self) != (b > self) {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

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

const (
	// timeoutPerNode is added to the timeout of QueryAllWithin for each node, because this one may have to connect to all.
	timeoutPerNode = 10 * time.Millisecond
	// timeoutTick is the unit in which QueryAllWithin counts time. A process that waits for a CPU misses ticks.
	timeoutTick = 10 * time.Millisecond
	// maxTimeoutExtension limits how much longer QueryAllWithin waits because of missed ticks.
	maxTimeoutExtension = 4 * time.Second
)

// QueryAllWithin is QueryAll for a query whose failure is held against the other node. It cancels the queries after timeout, but
// counts only the time in which this process was able to run. A node that is short of CPU time thus waits longer, and does not
// take its own delay for that of the others.
func QueryAllWithin[Node, T any](ctx context.Context, timeout time.Duration, nodes []Node, query func(context.Context, Node) (T, error)) []Response[T] {
	timeout += timeoutPerNode * time.Duration(len(nodes))
	ctx, cancel := context.WithTimeout(ctx, timeout+maxTimeoutExtension)
	ticker := time.NewTicker(timeoutTick)
	defer ticker.Stop()
	var timer task.Group
	timer.Go(func() {
		awaitTicks(ctx, ticker.C, int(timeout/timeoutTick))
		cancel()
	})
	defer timer.Wait()
	defer cancel()
	return QueryAll(nodes, func(n Node) (T, error) { return query(ctx, n) })
}

// awaitTicks returns after count ticks, or when ctx is done.
func awaitTicks(ctx context.Context, ticks <-chan time.Time, count int) {
	for range count {
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}
