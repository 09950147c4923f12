package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

// Nodes find each other with the hello RPC, which needs no leader. In a large cluster a node asks only a few others, and more of
// them if those do not tell it enough. If every node asked all, 100 nodes would spend minutes on TLS handshakes when they start.

const (
	// helloTimeoutInHeartbeats is the timeout of a hello RPC, as a multiple of Timeouts.Heartbeat.
	helloTimeoutInHeartbeats = 5
	// A node first asks firstHelloTargets addresses, and helloTargetGrowth times as many in each further attempt.
	firstHelloTargets = 8
	helloTargetGrowth = 4
)

// localHello returns the hello message that describes this node. If requester is not nil, the message includes what
// this node knows about the requester.
func (c *Consensus) localHello(requester *helloMessage) *helloMessage {
	isSuperseded := c.HasSupersededState() // before State, which may be replaced in between
	s := c.State()
	epoch := c.currentEpoch()
	h := &helloMessage{
		ID:      c.opts.ID,
		Name:    c.opts.Name,
		Addr:    c.opts.Addr,
		Cluster: c.opts.Cluster,
		Version: c.opts.Version,
		Expect:  c.opts.BootstrapExpect,
		Boot:    c.opts.BootCount,
		Run:     c.opts.RunID,
	}
	h.ClusterID = s.Cluster().ID
	h.Epoch = epoch.Number
	h.RecoveredBy = epoch.RecoveredBy
	h.Superseded = isSuperseded
	h.Formed = c.isBootstrapped()
	h.HasSpace = c.hasDiskSpaceToLead()
	h.Clock = c.opts.now().UnixMilli()
	e, _ := c.engine()
	h.RaftStopped = e == nil
	h.Leader, _ = c.Leader()
	c.bootstrap.mu.Lock()
	h.InitialMembers = c.bootstrap.initialMembers
	c.bootstrap.mu.Unlock()
	if requester != nil && !isSuperseded && !c.isInherited(s) {
		if n, ok := s.Node(requester.ID); ok {
			h.KnownBoot = n.Boot
			h.KnownRun = n.Run
			h.Removed = n.Removed
		}
		if requester.Join != nil && h.ClusterID != "" { // simulate the requester's join, to report in the response why it would be rejected
			_, r := s.Apply(state.Command{Change: requester.Join}, s.Index()+1, s.LogTime())
			h.Refusal = r.Reason
		}
	}
	return h
}

// answerHello returns the response to a hello. requester may be nil.
func (c *Consensus) answerHello(ctx context.Context, requester *helloMessage) *helloMessage {
	h := c.localHello(requester)
	if requester == nil || requester.Join == nil || c.opts.CheckJoiner == nil {
		return h
	}
	if err := c.opts.CheckJoiner(ctx, requester.Name, requester.Addr, requester.Version); err != nil {
		h.Refusal = err.Error()
	}
	return h
}

// collectHellos returns the hellos of some other nodes, sorted by ID. It is empty only if no node responds in time.
func (c *Consensus) collectHellos(ctx context.Context) []helloMessage {
	return c.collectHellosUntil(ctx, c.remoteAddrs(), func(list []helloMessage) bool { return len(list) > 0 })
}

// collectVoterHellos is like collectHellos, but asks the voters first. A voter looks for the others among all nodes, because they
// cannot elect a leader if their addresses have changed.
func (c *Consensus) collectVoterHellos(ctx context.Context) []helloMessage {
	status := c.Status()
	var addrs []string
	for _, id := range status.Voters {
		addrs = append(addrs, c.resolveAddr(id, ""))
	}
	hasEachVoter := func(list []helloMessage) bool {
		return !slices.ContainsFunc(status.Voters, func(id state.NodeID) bool {
			return id != c.opts.ID && !slices.ContainsFunc(list, func(h helloMessage) bool { return h.ID == id })
		})
	}
	isVoter := slices.Contains(status.Voters, c.opts.ID)
	addrs = c.distinctRemoteAddrs(append(addrs, c.remoteAddrs()...))
	return c.collectHellosUntil(ctx, addrs, func(list []helloMessage) bool { return !isVoter || hasEachVoter(list) })
}

// collectHellosUntil asks more and more of addrs, until isEnough accepts their hellos or all have been asked. It also stops if most
// of them are slow to respond, since more calls would only add to an overload.
func (c *Consensus) collectHellosUntil(ctx context.Context, addrs []string, isEnough func([]helloMessage) bool) []helloMessage {
	for count := firstHelloTargets; count < len(addrs); count *= helloTargetGrowth {
		list := c.exchangeHellos(ctx, addrs[:count])
		if isEnough(list) || ctx.Err() != nil || 2*c.bootstrap.countSlow(addrs[:count]) >= count {
			return list
		}
	}
	return c.exchangeHellos(ctx, addrs)
}

// exchangeHellos sends a hello RPC to addrs concurrently and returns the responses. It omits nodes that do not respond in time,
// and those of an earlier or conflicting epoch.
func (c *Consensus) exchangeHellos(ctx context.Context, addrs []string) (list []helloMessage) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Heartbeat)
	defer cancel()
	m := rpcRequest{Kind: rpcHello, Hello: c.localHello(nil)}
	m.Hello.Join = c.newJoinNodeChange()
	var mu sync.Mutex
	var wg task.Group
	for _, addr := range addrs {
		wg.Go(func() {
			h, ok := c.exchangeHello(ctx, addr, m)
			if !ok {
				return
			}
			if h.ID == c.opts.ID {
				c.recordDuplicateNode(addr, &h)
				return
			}
			h.Addr = cmp.Or(h.Addr, addr)
			if c.isInOtherCluster(addr, &h) {
				return
			}
			c.warnClockSkew(&h)
			if !h.RaftStopped {
				c.reportedAddrs.record(h)
			}
			mu.Lock()
			defer mu.Unlock()
			list = append(list, h)
		})
	}
	wg.Wait()
	list = slices.DeleteFunc(list, c.isFromOtherFork)
	slices.SortFunc(list, func(a, b helloMessage) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// remoteAddrs returns the addresses to send hello RPCs to, the most promising first.
func (c *Consensus) remoteAddrs() []string {
	addrs := c.recoveredNodeAddrs()
	if n, known := c.State().Node(c.opts.ID); known {
		// If this node runs on a copied data directory, the original responds at the address in the node table.
		addrs = append(addrs, n.Addr)
	}
	return c.distinctRemoteAddrs(append(addrs, c.opts.DiscoveryAddrs()...))
}

// distinctRemoteAddrs removes repeated and empty addresses and this node's own, and keeps the order.
func (c *Consensus) distinctRemoteAddrs(addrs []string) []string {
	seen := map[string]bool{c.opts.Addr: true, "": true}
	return slices.DeleteFunc(addrs, func(addr string) bool {
		isRepeated := seen[addr]
		seen[addr] = true
		return isRepeated
	})
}

// helloCall is an in-flight hello RPC.
type helloCall struct {
	done     chan struct{} // closed on completion
	response *helloMessage // nil if the RPC failed
}

// exchangeHello sends a hello to addr, or joins a call already in flight. The call outlives ctx for a while: when many
// nodes start at once they respond slowly, and restarting the call each time would never succeed.
func (c *Consensus) exchangeHello(ctx context.Context, addr string, m rpcRequest) (h helloMessage, ok bool) {
	f := &c.bootstrap
	f.mu.Lock()
	g := f.pendingHellos[addr]
	if g == nil {
		g = &helloCall{done: make(chan struct{})}
		if f.pendingHellos == nil {
			f.pendingHellos = map[string]*helloCall{}
		}
		f.pendingHellos[addr] = g
		go c.opts.Tasks.Do("Raft hello", func() { c.sendHello(g, addr, m) })
	}
	f.mu.Unlock()
	select {
	case <-g.done:
	case <-ctx.Done():
		return h, false
	}
	if g.response == nil {
		return h, false
	}
	return *g.response, true
}

// sendHello completes a pending hello call.
func (c *Consensus) sendHello(call *helloCall, addr string, m rpcRequest) {
	defer func() {
		c.bootstrap.mu.Lock()
		delete(c.bootstrap.pendingHellos, addr)
		c.bootstrap.mu.Unlock()
		close(call.done)
	}()
	ctx, cancel := context.WithTimeout(c.ctx, helloTimeoutInHeartbeats*c.opts.Timeouts.Heartbeat)
	defer cancel()
	r, err := c.callNode(ctx, addr, m)
	if err == nil {
		call.response = r.Hello
	}
	c.bootstrap.recordHello(addr, call.response, err)
}

// isInOtherCluster reports whether the sender of h belongs to a different cluster, which by mistake has the same name
// as this one. Such a node is logged once and otherwise ignored, so that it cannot disrupt this cluster.
func (c *Consensus) isInOtherCluster(addr string, h *helloMessage) bool {
	own := c.State().Cluster().ID
	if !areDifferentClusters(own, h.ClusterID) {
		return false
	}
	if _, warned := c.warnedOtherClusterAddrs.LoadOrStore(addr, true); !warned {
		c.opts.Log.Warn(fmt.Sprintf(
			"cluster: ignoring the node at %s: it belongs to a different cluster that is also named %q (cluster ID %s, expected %s)",
			addr, c.opts.Cluster, h.ClusterID, own))
	}
	return true
}

// helloInterval returns the delay between rounds of hello RPCs to the other nodes. It grows with the number of nodes, because they
// may all ask the same few.
func (c *Consensus) helloInterval() time.Duration {
	nodes := max(len(c.remoteAddrs()), c.NumJoining())
	return c.opts.Timeouts.Heartbeat / 5 * time.Duration(1+nodes/firstHelloTargets)
}
