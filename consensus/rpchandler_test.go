package consensus

import (
	"context"
	"testing"
	"time"
)

// A node may send requests only under its own ID, and before it has joined, only its join request.
func TestRPCAuthorization(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, inMemory)
		c := w.all()[0].up()
		member, other, fresh := w.all()[1].o.ID, w.all()[2].o.ID, NodeID("000000000000000000000000000000ff")
		encoded := func(change Change) []byte {
			entry, err := (&Command{Change: change}).Encode()
			if err != nil {
				t.Fatal(err)
			}
			return entry
		}
		add, join := encoded(addServer(1).Change), encoded(&JoinNode{ID: fresh, Name: "lb9", PublicKey: make([]byte, 32), Addr: "a:1"})
		for _, line := range []struct {
			what    string
			from    NodeID
			m       rpcRequest
			allowed bool
		}{
			{"anybody says hello", fresh, rpcRequest{Kind: rpcHello}, true},
			{"a member proposes", member, rpcRequest{Kind: rpcPropose, Entry: add, Hops: 1}, true},
			{"a stranger does not", fresh, rpcRequest{Kind: rpcPropose, Entry: add}, false},
			{"but it joins", fresh, rpcRequest{Kind: rpcPropose, Entry: join}, true},
			{"as itself", "000000000000000000000000000000fe", rpcRequest{Kind: rpcPropose, Entry: join}, false},
			{"and passes on nothing", fresh, rpcRequest{Kind: rpcPropose, Entry: join, Hops: 1}, false},
			{"a member passes that on", member, rpcRequest{Kind: rpcPropose, Entry: join, Hops: 1}, true},
			{"a member has lost its log", member, rpcRequest{Kind: rpcReadmit, Node: member}, true},
			{"another has not", member, rpcRequest{Kind: rpcReadmit, Node: other}, false},
			{"unless it is passed on", member, rpcRequest{Kind: rpcReadmit, Node: other, Hops: 1}, true},
			{"a stranger has no log", fresh, rpcRequest{Kind: rpcReadmit, Node: fresh}, false},
			{"a stranger reads nothing", fresh, rpcRequest{Kind: rpcRead}, false},
			{"and moves no leader", fresh, rpcRequest{Kind: rpcTransfer}, false},
			{"it may want to form a cluster", fresh, rpcRequest{Kind: rpcPromise, Node: fresh}, true},
			{"itself", fresh, rpcRequest{Kind: rpcPromise, Node: member}, false},
			{"what cannot be read is nothing", fresh, rpcRequest{Kind: rpcPropose, Entry: []byte("?")}, false},
		} {
			if err := c.authorize(line.from, &line.m); (err == nil) != line.allowed {
				t.Errorf("%s: %v", line.what, err)
			}
		}
		if _, err := c.Propose(t.Context(), Command{Change: &RemoveNode{other}}); err != nil {
			t.Fatal(err)
		}
		if err := c.authorize(other, &rpcRequest{Kind: rpcRead}); err == nil {
			t.Error("who was removed is heard")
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
		answer, err := c.HandleRPC(ctx, "00000000000000000000000000000002", body)
		if (err == nil) == (answer == nil) {
			t.Errorf("%q, %v", answer, err)
		}
	})
}
