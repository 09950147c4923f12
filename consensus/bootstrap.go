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
	"github.com/weir-lb/weir/internal/retry"
	"github.com/weir-lb/weir/internal/tick"
)

// A node without a Raft log first tries to join an existing cluster. It bootstraps a new cluster only if no other node
// belongs to one.

// Before a node bootstraps the cluster, it needs a promise from each initial member not to let another node do so. A
// promise lasts bootstrapPromiseTTL; the node that gets it must bootstrap within the much shorter bootstrapTimeout.
const (
	bootstrapPromiseTTL = 10 * time.Second
	bootstrapTimeout    = 2 * time.Second
)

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

// leavesBootstrapToOthers reports whether the hellos of some nodes show that self is no initial member, whatever the remaining nodes
// would respond. Every initial member therefore decides with the hellos of all nodes.
func leavesBootstrapToOthers(self helloMessage, some []helloMessage) bool {
	if self.Expect < 1 {
		return len(some) > 0
	}
	step := nextBootstrapStep(self, some)
	return step.joinAddr != "" || (len(step.memberIDs) > 0 && !slices.Contains(step.memberIDs, self.ID))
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

// joinOrBootstrap waits until this node is part of a cluster: one that admits it (see registerNodeLoop), or a new one that
// it or another node bootstraps.
func (c *Consensus) joinOrBootstrap(ctx context.Context, i *raftInstance) {
	var delay time.Duration
	responders := 0
	for !c.isBootstrapped() {
		self := *c.localHello(nil)
		others := c.collectHellosUntil(ctx, c.remoteAddrs(), func(others []helloMessage) bool { return leavesBootstrapToOthers(self, others) })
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
		// Back off while no other node appears: all waiting nodes may be asking the same few.
		delay = retry.Backoff{Max: c.opts.Timeouts.Heartbeat, Factor: 1.5}.Next(delay)
		if len(others) > responders {
			responders = len(others)
			delay = 0
		}
		delay = max(delay, c.helloInterval())
		if slices.Contains(step.memberIDs, self.ID) && c.opts.NumNewCallers() > len(others) { // the others are waiting for this seed
			delay = min(delay, c.opts.Timeouts.Heartbeat/2)
		}
		if !tick.Sleep(ctx, delay) {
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
