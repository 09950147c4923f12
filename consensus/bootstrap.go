package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/task"
)

// A node without a Raft log first tries to join an existing cluster. It bootstraps a new cluster only if no other node
// belongs to one.

// Before a node bootstraps the cluster, it needs a promise from each initial member not to let another node do so. A
// promise lasts bootstrapPromiseTTL; the node that gets it must bootstrap within the much shorter bootstrapTimeout.
const (
	bootstrapPromiseTTL = 10 * time.Second
	bootstrapTimeout    = 2 * time.Second
)

// helloTimeoutInHeartbeats is the timeout of a hello RPC, as a multiple of Timeouts.Heartbeat.
const helloTimeoutInHeartbeats = 5

// bootstrapStep is the next action of a node without a Raft log: join a cluster, bootstrap one, or wait.
type bootstrapStep struct {
	joinAddr        string         // address of a node that already belongs to a cluster
	initialMembers  []helloMessage // the nodes that should form the cluster
	shouldBootstrap bool           // true if this node should bootstrap the cluster
	memberIDs       []state.NodeID
}

// nextBootstrapStep decides what a node without a Raft log does next, given the other nodes' hello messages in any
// order. Among the nodes that belong to no cluster and have the same Expect (initial cluster size), those with the
// lowest IDs form a cluster once they all agree on its members. The node with the lowest ID bootstraps it.
func nextBootstrapStep(self helloMessage, others []helloMessage) bootstrapStep {
	all := []helloMessage{self}
	for _, h := range others {
		switch {
		case h.Cluster != self.Cluster || h.ID == self.ID:
		case h.Formed:
			return bootstrapStep{joinAddr: h.Addr}
		case h.Expect == self.Expect:
			all = append(all, h)
		}
	}
	slices.SortFunc(all, func(a, b helloMessage) int { return cmp.Compare(a.ID, b.ID) })
	all = slices.CompactFunc(all, func(a, b helloMessage) bool { return a.ID == b.ID })
	if _, _, duplicate := findDuplicateName(all); duplicate || len(all) < self.Expect || self.Expect < 1 {
		return bootstrapStep{}
	}
	s := bootstrapStep{initialMembers: all[:self.Expect]}
	for _, h := range s.initialMembers {
		s.memberIDs = append(s.memberIDs, h.ID)
	}
	s.shouldBootstrap = s.initialMembers[0].ID == self.ID
	for _, h := range s.initialMembers[1:] {
		s.shouldBootstrap = s.shouldBootstrap && slices.Equal(h.InitialMembers, s.memberIDs)
	}
	return s
}

// findDuplicateName finds two nodes with the same name. A cluster would admit only one of them.
func findDuplicateName(list []helloMessage) (a, b helloMessage, found bool) {
	named := map[string]helloMessage{}
	for _, b = range list {
		a, found = named[b.Name]
		if found && b.Name != "" && a.ID != b.ID { // the oldest weir versions send no name
			return a, b, true
		}
		named[b.Name] = b
	}
	return a, b, false
}

// bootstrapState is this node's state in the bootstrap protocol.
type bootstrapState struct {
	mu                    sync.Mutex
	initialMembers        []state.NodeID // this node's view of the initial members
	permittedBootstrapper state.NodeID   // the node that this node allowed to bootstrap the cluster
	promiseExpiry         time.Time
	isInitiator           bool // this node is bootstrapping the cluster

	waitStart                    time.Time // when this node began waiting for the other initial members
	waitReason, loggedWaitReason string    // current and last logged result of bootstrapWaitReason

	pendingHellos map[string]*helloCall // in-flight hello RPCs, by address

	helloResults   map[string]helloResult // result of the last completed hello RPC, by address
	foundClusterAt string                 // address of a node that has reported an existing cluster
}

func (b *bootstrapState) setInitialMembers(ids []state.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.initialMembers = ids
}

// grantPromise promises to let id bootstrap the cluster, unless another node holds an unexpired promise.
func (b *bootstrapState) grantPromise(id state.NodeID, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.permittedBootstrapper != "" && b.permittedBootstrapper != id && now.Before(b.promiseExpiry) {
		return false
	}
	b.permittedBootstrapper = id
	b.promiseExpiry = now.Add(bootstrapPromiseTTL)
	return true
}

// handleBootstrapRequest handles a node's request to bootstrap the cluster.
func (c *Consensus) handleBootstrapRequest(m rpcRequest) error {
	switch {
	case c.isBootstrapped():
		return errors.New("bootstrap refused: this node already belongs to a cluster")
	case !slices.Contains(m.InitialMembers, c.opts.ID) || !c.bootstrap.grantPromise(m.Node, time.Now()):
		return errors.New("bootstrap refused: this node is not an initial member, or another node is already bootstrapping the cluster")
	}
	return nil
}

// isBootstrapped reports whether this node has a Raft log, had one, or is bootstrapping a cluster.
func (c *Consensus) isBootstrapped() bool {
	c.bootstrap.mu.Lock()
	initiated := c.bootstrap.isInitiator
	c.bootstrap.mu.Unlock()
	if initiated || c.State().Cluster().ID != "" {
		return true
	}
	e, _ := c.engine()
	return e != nil && len(e.servers()) > 0
}

// localHello returns the hello message that describes this node. If requester is not nil, the message includes what
// this node knows about the requester.
func (c *Consensus) localHello(requester *helloMessage) *helloMessage {
	s := c.State()
	h := &helloMessage{
		ID:      c.opts.ID,
		Name:    c.opts.Name,
		Addr:    c.opts.Addr,
		Cluster: c.opts.Cluster,
		Expect:  c.opts.BootstrapExpect,
		Boot:    c.opts.BootCount,
		Run:     c.opts.RunID,
	}
	h.ClusterID = s.Cluster().ID
	h.Epoch = s.Cluster().Epoch
	h.Formed = c.isBootstrapped()
	h.HasSpace = c.hasDiskSpaceToLead()
	h.Clock = c.opts.now().UnixMilli()
	e, _ := c.engine()
	h.RaftStopped = e == nil
	h.Leader, _ = c.Leader()
	c.bootstrap.mu.Lock()
	h.InitialMembers = c.bootstrap.initialMembers
	c.bootstrap.mu.Unlock()
	if requester != nil {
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

// collectHellos sends a hello RPC to all known node addresses concurrently and returns the responses. It omits nodes
// that do not respond in time.
func (c *Consensus) collectHellos(ctx context.Context) (list []helloMessage) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeouts.Heartbeat)
	defer cancel()
	m := rpcRequest{Kind: rpcHello, Hello: c.localHello(nil)}
	m.Hello.Join = c.newJoinNodeChange()
	var mu sync.Mutex
	var wg task.Group
	for _, addr := range c.remoteAddrs() {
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
	slices.SortFunc(list, func(a, b helloMessage) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// remoteAddrs returns the addresses to send hello RPCs to, excluding this node's own.
func (c *Consensus) remoteAddrs() []string {
	targets := c.opts.DiscoveryAddrs()
	if n, known := c.State().Node(c.opts.ID); known {
		// Include the address that the node table has for this node: if this node runs on a copied data directory, the
		// original responds there.
		targets = append(targets, n.Addr)
	}
	slices.Sort(targets)
	return slices.DeleteFunc(slices.Compact(targets), func(addr string) bool { return addr == c.opts.Addr })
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
	if own == "" || h.ClusterID == "" || own == h.ClusterID {
		return false
	}
	if _, warned := c.warnedOtherClusterAddrs.LoadOrStore(addr, true); !warned {
		c.opts.Log.Warn(fmt.Sprintf(
			"cluster: ignoring the node at %s: it belongs to a different cluster that is also named %q (cluster ID %s, expected %s)",
			addr, c.opts.Cluster, h.ClusterID, own))
	}
	return true
}

// helloInterval returns the delay between rounds of hello RPCs to the other nodes. It grows with the number of nodes,
// so that each node receives them at the same rate in large and small clusters.
func (c *Consensus) helloInterval() time.Duration {
	return c.opts.Timeouts.Heartbeat / 5 * time.Duration(max(1, len(c.remoteAddrs())/5))
}

// joinOrBootstrap waits until this node is part of a cluster: one that admits it (see registerNodeLoop), or a new one that
// it or another node bootstraps.
func (c *Consensus) joinOrBootstrap(ctx context.Context, i *raftInstance) {
	for !c.isBootstrapped() {
		self := *c.localHello(nil)
		others := c.collectHellos(ctx)
		step := nextBootstrapStep(self, others)
		reason := bootstrapWaitReason(self, others)
		if blocker := c.bootstrapBlocker(); blocker != "" && step.shouldBootstrap {
			step.shouldBootstrap = false
			reason = "cluster not formed: " + blocker
		}
		c.setBootstrapWaitReason(reason)
		c.bootstrap.setInitialMembers(step.memberIDs)
		if step.shouldBootstrap && c.tryBootstrap(ctx, i, step) {
			return
		}
		if !sleep(ctx, c.helloInterval()) {
			return
		}
	}
}

// tryBootstrap collects a promise from every initial member to let only this node bootstrap the cluster, and then
// bootstraps it. Two nodes with different member lists cannot both succeed, because a member on both lists promises
// only one of them.
func (c *Consensus) tryBootstrap(ctx context.Context, i *raftInstance, step bootstrapStep) bool {
	began := time.Now()
	if !c.bootstrap.grantPromise(c.opts.ID, began) {
		return false
	}
	promiseCtx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	var voters []raftServer
	for _, h := range step.initialMembers {
		voters = append(voters, raftServer{id: h.ID, addr: h.Addr})
		if h.ID == c.opts.ID {
			continue
		}
		if _, err := c.callNode(promiseCtx, h.Addr, rpcRequest{Kind: rpcBootstrapPromise, Node: c.opts.ID, InitialMembers: step.memberIDs}); err != nil {
			return false
		}
	}
	c.bootstrap.mu.Lock()
	c.bootstrap.isInitiator = time.Since(began) < bootstrapTimeout && c.bootstrap.permittedBootstrapper == c.opts.ID
	initiated := c.bootstrap.isInitiator
	c.bootstrap.mu.Unlock()
	if !initiated {
		return false
	}
	if err := i.bootstrap(ctx, voters); err != nil {
		i.fail(fmt.Errorf("bootstrap cluster: %w", err))
		return true
	}
	c.logNotice("bootstrapped cluster %q with %d nodes", c.opts.Cluster, len(voters))
	return true
}
