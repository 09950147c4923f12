package consensus

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

// This file keeps a node without a Raft log from bootstrapping a cluster beside an existing one.

// helloResult is what a hello RPC showed about an address.
type helloResult int

const (
	helloPending    helloResult = iota // no RPC has completed yet
	helloNoNode                        // nothing accepts connections there
	helloNoResponse                    // a process accepts connections, but is too slow
	helloRejected                      // a process accepts connections, but rejects this node
	helloUnformed                      // the node belongs to no cluster
	helloFormed                        // the node belongs to a cluster
)

// recordHello records the result of a hello RPC. h is nil if that failed with err.
func (b *bootstrapState) recordHello(addr string, h *helloMessage, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	result := helloNoResponse
	notDelivered, _ := errors.AsType[*NotDeliveredError](err)
	switch {
	case h != nil && h.Formed:
		result = helloFormed
	case h != nil:
		result = helloUnformed
	case notDelivered != nil && !notDelivered.Connected:
		result = helloNoNode
	case notDelivered != nil && !errors.Is(err, context.DeadlineExceeded):
		result = helloRejected
	}
	if h != nil && h.ClusterID != "" {
		b.foundClusterAt = addr
	}
	if b.helloResults == nil {
		b.helloResults = map[string]helloResult{}
	}
	b.helloResults[addr] = result
}

// countSlow returns how many of addrs have yet to respond to a hello, or have accepted the last one without responding.
func (b *bootstrapState) countSlow(addrs []string) (count int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, addr := range addrs {
		if b.pendingHellos[addr] != nil || b.helloResults[addr] == helloNoResponse {
			count++
		}
	}
	return count
}

// CountListening returns how many of addrs may respond to a hello: the last one was neither refused nor rejected.
func (c *Consensus) CountListening(addrs []string) (count int) {
	c.bootstrap.mu.Lock()
	defer c.bootstrap.mu.Unlock()
	for _, addr := range addrs {
		if result := c.bootstrap.helloResults[addr]; result != helloNoNode && result != helloRejected {
			count++
		}
	}
	return count
}

// HasHeardFromAny reports whether a node at one of addrs has responded to the last hello, or has rejected it.
func (c *Consensus) HasHeardFromAny(addrs []string) bool {
	c.bootstrap.mu.Lock()
	defer c.bootstrap.mu.Unlock()
	return slices.ContainsFunc(addrs, func(addr string) bool {
		result := c.bootstrap.helloResults[addr]
		return result == helloUnformed || result == helloFormed || result == helloRejected
	})
}

// FoundClusterAddr returns the address of the last node that has said that it belongs to a cluster, or "".
func (c *Consensus) FoundClusterAddr() string {
	c.bootstrap.mu.Lock()
	defer c.bootstrap.mu.Unlock()
	return c.bootstrap.foundClusterAt
}

// bootstrapBlocker returns why a cluster may exist although no hello of the last round says so, or "". Every address gets the
// full timeout of one hello. A node that bootstraps alone has no other node to confirm its view, so it also waits for as long
// as a process at one of the addresses does not respond, and forever once it has seen a cluster.
func (c *Consensus) bootstrapBlocker() string {
	alone := c.opts.BootstrapExpect == 1
	if alone && c.opts.BootstrapBlocker != nil {
		if reason := c.opts.BootstrapBlocker(); reason != "" {
			return reason
		}
	}
	addrs := c.remoteAddrs()
	b := &c.bootstrap
	b.mu.Lock()
	defer b.mu.Unlock()
	if alone && b.foundClusterAt != "" {
		return fmt.Sprintf("waiting for the existing cluster of the node at %s; to start a new one instead, restart this node", b.foundClusterAt)
	}
	for _, addr := range addrs {
		result := b.helloResults[addr]
		isUnknownProcess := result == helloNoResponse || result == helloRejected
		if result == helloPending || result == helloFormed || (alone && isUnknownProcess) {
			return fmt.Sprintf("waiting for a response from the node at %s, which may belong to an existing cluster", addr)
		}
	}
	return ""
}

// noteCaller records the sender of a hello if it belongs to a cluster and this node does not.
func (c *Consensus) noteCaller(h *helloMessage) {
	if h != nil && h.ClusterID != "" && h.Addr != "" && !c.isBootstrapped() {
		c.bootstrap.recordHello(h.Addr, h, nil)
	}
}

// greetMissingNodesLoop sends hellos to members that may have lost their data, which otherwise learn of the cluster only from
// their "join" addresses, and to nodes that may be in another epoch.
func (c *Consensus) greetMissingNodesLoop() {
	for tick.Await(c.ctx, c.opts.Timeouts.Heartbeat) {
		ctx, cancel := context.WithTimeout(c.ctx, c.opts.Timeouts.Heartbeat)
		var wg task.Group
		for _, addr := range c.distinctRemoteAddrs(append(c.missingNodeAddrs(), c.takeEpochCheckAddrs()...)) {
			wg.Go(func() { _, _ = c.callNode(ctx, addr, rpcRequest{Kind: rpcHello, Hello: c.localHello(nil)}) }) // the node may be down
		}
		wg.Wait()
		cancel()
	}
}

// missingNodeAddrs returns the addresses that this node greets: the leader takes the members that are not alive, and a node
// without a leader takes the voters.
func (c *Consensus) missingNodeAddrs() (addrs []string) {
	e, _ := c.engine()
	leader, _ := c.Leader()
	if e == nil || (leader != "" && leader != c.opts.ID) {
		return nil
	}
	servers := e.servers()
	if leader == "" && rand.IntN(len(servers)+1) > firstHelloTargets { // the voters of a large cluster need their time for the election
		return nil
	}
	alive := c.opts.AliveNodeAppliedIndexes()
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		_, isAlive := alive[id]
		isMissing := !isAlive || c.IsInOtherEpoch(id)
		if leader == "" {
			isMissing = slices.ContainsFunc(servers, func(s raftServer) bool { return s.id == id && s.voter })
		}
		if isMissing && !n.Removed && id != c.opts.ID {
			addrs = append(addrs, n.Addr)
		}
	})
	return addrs
}
