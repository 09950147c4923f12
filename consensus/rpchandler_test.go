package consensus

import (
	"context"
	"testing"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// A node may send requests only under its own ID, and before it has joined, only its join request.
func TestRPCAuthorization(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		c := w.all()[0].up()
		member := w.all()[1].o.ID
		other := w.all()[2].o.ID
		fresh := state.NodeID("000000000000000000000000000000ff")
		encoded := func(change state.Change) []byte {
			entry, err := (&state.Command{Change: change}).Encode()
			if err != nil {
				t.Fatal(err)
			}
			return entry
		}
		add := encoded(addServer(1).Change)
		join := encoded(&state.JoinNode{ID: fresh, Name: "lb9", PublicKey: make([]byte, 32), Addr: "a:1"})
		for _, line := range []struct {
			what    string
			from    state.NodeID
			m       rpcRequest
			allowed bool
		}{
			{"anyone may send hello", fresh, rpcRequest{Kind: rpcHello}, true},
			{"a member proposes", member, rpcRequest{Kind: rpcPropose, Entry: add, Hops: 1}, true},
			{"non-member may not propose", fresh, rpcRequest{Kind: rpcPropose, Entry: add}, false},
			{"non-member may join", fresh, rpcRequest{Kind: rpcPropose, Entry: join}, true},
			{"non-member may not join as another node", "000000000000000000000000000000fe", rpcRequest{Kind: rpcPropose, Entry: join}, false},
			{"non-member may not forward a join", fresh, rpcRequest{Kind: rpcPropose, Entry: join, Hops: 1}, false},
			{"member may forward a join", member, rpcRequest{Kind: rpcPropose, Entry: join, Hops: 1}, true},
			{"member may request readmission", member, rpcRequest{Kind: rpcReadmit, Node: member}, true},
			{"member may not readmit another", member, rpcRequest{Kind: rpcReadmit, Node: other}, false},
			{"member may forward a readmission", member, rpcRequest{Kind: rpcReadmit, Node: other, Hops: 1}, true},
			{"non-member may not request readmission", fresh, rpcRequest{Kind: rpcReadmit, Node: fresh}, false},
			{"non-member may not read", fresh, rpcRequest{Kind: rpcReadIndex}, false},
			{"non-member may not transfer leadership", fresh, rpcRequest{Kind: rpcTransferLeadership}, false},
			{"non-member may request a promise", fresh, rpcRequest{Kind: rpcBootstrapPromise, Node: fresh}, true},
			{"itself", fresh, rpcRequest{Kind: rpcBootstrapPromise, Node: member}, false},
			{"undecodable entry is not a join", fresh, rpcRequest{Kind: rpcPropose, Entry: []byte("?")}, false},
		} {
			if err := c.authorize(line.from, &line.m); (err == nil) != line.allowed {
				t.Errorf("%s: %v", line.what, err)
			}
		}
		if _, err := c.Propose(t.Context(), state.Command{Change: &state.RemoveNode{ID: other}}); err != nil {
			t.Fatal(err)
		}
		if err := c.authorize(other, &rpcRequest{Kind: rpcReadIndex}); err == nil {
			t.Error("request of a removed node was accepted")
		}
	})
}

// Requests from authenticated nodes must still be validated.
func FuzzAnswer(f *testing.F) {
	c, err := Open(Options{ID: "00000000000000000000000000000001"})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { c.Close() })
	for _, text := range []string{`{"kind":"hello"}`, `{"kind":"hello","hello":{"join":{}}}`, `{"kind":"propose","entry":"AA=="}`, `{"kind":"read"}`,
		`{"kind":"transfer","hops":9}`, `{"kind":"readmit","node":"x"}`, `{"kind":"promise","set":["x"]}`, `[]`} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		resp, err := c.HandleRPC(ctx, "00000000000000000000000000000002", body)
		if (err == nil) == (resp == nil) {
			t.Errorf("%q, %v", resp, err)
		}
	})
}
