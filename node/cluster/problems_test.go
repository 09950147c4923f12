package cluster

import (
	"context"
	"testing"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/transport"
)

// In a burst of API writes, the status RPC can time out while it waits for a connection.
func TestBusyNodeIsNotOutOfSync(t *testing.T) {
	t.Parallel()
	m := &gossip.Member{NodeMeta: gossip.NodeMeta{Link: "10.0.0.2:7947"}}
	for busy, want := range map[bool]string{true: "", false: "cannot connect to the node's cluster port 10.0.0.2:7947 over TCP"} {
		if got := nodeProblem(m, "leader", nil, &transport.CallError{Busy: busy, Err: context.DeadlineExceeded}); got != want {
			t.Errorf("busy %t: got %q, want %q", busy, got, want)
		}
	}
}
