package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/link"
)

// A live node can be out of sync with Raft because of a different cluster secret, a full disk or a firewalled port.
// Gossip does not show this, so status requests query each node.

// rpcRaftStatus asks a node whether it is following the Raft log.
const rpcRaftStatus = "follow"

// raftStatusResponse is the response to rpcRaftStatus.
type raftStatusResponse struct {
	Leader  string `json:"leader,omitempty"`
	Stopped string `json:"stopped,omitempty"` // why it is not running Raft
	Closed  string `json:"closed,omitempty"`  // why its client ports are closed
	Address string `json:"address,omitempty"` // why it cannot hold a virtual IP
}

// handleRaftStatus serves rpcRaftStatus.
func (c *cluster) handleRaftStatus() ([]byte, error) {
	s := c.consensus.Load().Status()
	f := raftStatusResponse{Leader: string(s.Leader), Stopped: s.Stopped, Address: c.vipProblem()}
	if why := c.closedReason.Load(); why != nil {
		f.Closed = *why
	}
	return json.Marshal(f)
}

// nodeProblems returns the problem of each live node that is out of sync, by node ID.
func (c *cluster) nodeProblems() map[string]string {
	if c.resources.conf == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.lifetime(), rpcTimeout)
	defer cancel()
	leader, _ := c.consensus.Load().Leader()
	out := map[string]string{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, m := range c.members() {
		if !m.Alive || m.ID == string(c.selfID()) {
			continue
		}
		calls.Go(func() {
			why := c.nodeProblem(ctx, &m, leader)
			mu.Lock()
			defer mu.Unlock()
			if why != "" {
				out[m.ID] = why
			}
		})
	}
	calls.Wait()
	return out
}

// nodeProblem returns why a node is out of sync, or "" if no problem is known.
func (c *cluster) nodeProblem(ctx context.Context, m *gossip.Member, leader consensus.NodeID) string {
	text, err := c.link.Load().Call(ctx, m.Link, rpcRaftStatus, nil)
	var f raftStatusResponse
	if err == nil {
		err = json.Unmarshal(text, &f)
	}
	if authErr, ok := errors.AsType[*link.ForeignNodeError](err); ok {
		return authErr.Error()
	}
	if refused, ok := errors.AsType[*link.RefusedError](err); ok {
		return "it refuses this node: " + refused.Reason
	}
	if _, old := errors.AsType[*link.HandlerError](err); old {
		return "" // an older version without this RPC
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "remote error" {
		return "it refuses this node's certificate, since it has another cluster secret or another cluster's name"
	}
	switch {
	case err != nil:
		return fmt.Sprintf("its port %s does not answer this node by TCP", m.Link)
	case f.Closed == "" && !m.Ready:
		return "" // it is starting or stopping
	case f.Closed+f.Stopped == "" && f.Leader == "" && leader != "":
		return "it finds no leader"
	}
	return cmp.Or(f.Closed, f.Stopped, f.Address)
}
