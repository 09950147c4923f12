package cluster

import (
	"context"
	"net"
	"testing"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// In a burst of API writes, the status RPC can time out while it waits for a connection.
func TestBusyNodeIsNotOutOfSync(t *testing.T) {
	t.Parallel()
	m := &gossip.Member{NodeMeta: gossip.NodeMeta{Link: "10.0.0.2:7947", Impairments: uint8(capability.FollowsLog)}}
	for busy, want := range map[bool]string{true: "", false: "cannot connect to the node's cluster port 10.0.0.2:7947 over TCP"} {
		if got := nodeProblem(m, "leader", nil, &transport.CallError{Busy: busy, Err: context.DeadlineExceeded}); got != want {
			t.Errorf("busy %t: got %q, want %q", busy, got, want)
		}
	}
}

func TestSlowNodeIsNotOutOfSync(t *testing.T) {
	t.Parallel()
	const unreachable = "cannot connect to the node's cluster port 10.0.0.2:7947 over TCP"
	for _, tt := range []struct {
		name  string
		lacks capability.Set
		err   error
		want  string
	}{
		{"no response in time", 0, context.Canceled, ""},
		{"no response, and it does not follow the log", capability.FollowsLog, context.Canceled, unreachable},
		{"no connection in time", 0, &net.OpError{Op: "dial", Err: context.DeadlineExceeded}, unreachable},
	} {
		m := &gossip.Member{NodeMeta: gossip.NodeMeta{Link: "10.0.0.2:7947", Impairments: uint8(tt.lacks)}}
		if got := nodeProblem(m, "leader", nil, &transport.CallError{Err: tt.err}); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
