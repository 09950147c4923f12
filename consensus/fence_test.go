package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// rewriteHellos makes edit see every hello that n sends or gets in response, from its next start.
func (n *testNode) rewriteHellos(edit func(*helloMessage)) {
	rewrite := func(body []byte, message any, hello **helloMessage) []byte {
		if json.Unmarshal(body, message) != nil || *hello == nil {
			return body
		}
		edit(*hello)
		body, _ = json.Marshal(message) // it was just decoded
		return body
	}
	n.o.SendRPC = func(ctx context.Context, addr string, body []byte) ([]byte, error) {
		var request rpcRequest
		var response rpcResponse
		body, err := n.call(ctx, addr, rewrite(body, &request, &request.Hello))
		return rewrite(body, &response, &response.Hello), err
	}
}

// An older binary ignores a higher epoch while it has a leader, and reports the epoch of its state while it rejoins.
func TestRecoveredNodeFencesOlderBinaries(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		w := startCluster(t, 3, t.TempDir)
		survivor := w.all()[0]
		old := w.all()[1]
		var noticesEpoch atomic.Bool
		for _, node := range w.all() {
			node.kill()
			node.rewriteHellos(func(h *helloMessage) {
				if !noticesEpoch.Load() || h.Superseded {
					h.Epoch = 0
				}
				h.RecoveredBy = ""
				h.Superseded = false
			})
		}
		w.isolate(survivor)
		for _, node := range w.all() {
			node.start()
		}
		if err := survivor.up().Recover(survivor.up().State().Cluster().ID); err != nil {
			t.Fatal(err)
		}
		survivor.addServers(t, 1, 1)
		for range 4 {
			if _, err := old.up().TransferLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		term := survivor.up().Status().Term
		w.heal(survivor)
		old.addServers(t, 2, 2)
		<-time.After(5 * time.Second)

		if s := survivor.up().Status(); s.Role != RoleLeader || s.Term != term || hasServer(survivor.up().State(), 2) {
			t.Errorf("the old majority has disturbed the leader of term %d: %+v", term, s)
		}
		if _, err := old.up().callNode(t.Context(), survivor.addr, rpcRequest{Kind: rpcReadIndex}); !errors.Is(err, errNoLeader) {
			t.Errorf("read index across epochs: %v", err)
		}
		if survivor.up().EpochMismatch() == "" || survivor.up().CheckEpoch(old.o.ID) == nil {
			t.Error("the survivor does not report the old epoch")
		}

		noticesEpoch.Store(true)
		w.eventually("all nodes rejoin", func() bool { return w.statesEqual() && survivor.up().EpochMismatch() == "" })
		if s := old.up().State(); !hasServer(s, 1) || hasServer(s, 2) {
			t.Error("the logs were mixed")
		}
	})
}
