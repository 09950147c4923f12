package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Nodes without a log first try to join an existing cluster, and bootstrap a new one only if no node has one.

// A node that has promised to let another node bootstrap the cluster makes no other promise for promiseTTL. The
// recipient must bootstrap within the much shorter bootstrapTimeout.
const (
	promiseTTL       = 10 * time.Second
	bootstrapTimeout = 2 * time.Second
)

// helloTimeoutFactor is the timeout of a hello RPC, as a multiple of Timeouts.Heartbeat.
const helloTimeoutFactor = 5

// bootstrapStep is the next action of a node without a log.
type bootstrapStep struct {
	joinAddr string   // address of a node that already has a cluster
	chosen   []hello  // the nodes that should form the cluster
	initiate bool     // this node should bootstrap it
	ids      []NodeID // IDs of chosen
}

// nextBootstrapStep decides what a node without a log does next, given the hellos of the others in any order. Among the
// nodes that have no cluster and the same Expect, those with the lowest IDs form one once they all agree on that set.
// The lowest ID bootstraps it.
func nextBootstrapStep(self hello, others []hello) bootstrapStep {
	all := []hello{self}
	for _, h := range others {
		switch {
		case h.Cluster != self.Cluster || h.ID == self.ID:
		case h.Formed:
			return bootstrapStep{joinAddr: h.Addr}
		case h.Expect == self.Expect:
			all = append(all, h)
		}
	}
	slices.SortFunc(all, func(a, b hello) int { return cmp.Compare(a.ID, b.ID) })
	all = slices.CompactFunc(all, func(a, b hello) bool { return a.ID == b.ID })
	if _, _, duplicate := findDuplicateName(all); duplicate || len(all) < self.Expect || self.Expect < 1 {
		return bootstrapStep{}
	}
	s := bootstrapStep{chosen: all[:self.Expect]}
	for _, h := range s.chosen {
		s.ids = append(s.ids, h.ID)
	}
	s.initiate = s.chosen[0].ID == self.ID
	for _, h := range s.chosen[1:] {
		s.initiate = s.initiate && slices.Equal(h.Chosen, s.ids)
	}
	return s
}

// findDuplicateName finds two nodes with the same name. A cluster would admit only one of them.
func findDuplicateName(list []hello) (a, b hello, found bool) {
	named := map[string]hello{}
	for _, b = range list {
		if a, found = named[b.Name]; found && b.Name != "" && a.ID != b.ID { // first-version binaries send no name
			return a, b, true
		}
		named[b.Name] = b
	}
	return a, b, false
}

// bootstrapState is this node's state in the bootstrap protocol.
type bootstrapState struct {
	mu            sync.Mutex
	chosen        []NodeID // this node's view of the initial members
	promised      NodeID   // the node that holds this node's promise
	promiseExpiry time.Time
	initiated     bool // this node is bootstrapping the cluster

	waitStart                time.Time // when it began waiting for other nodes
	waitReason, loggedReason string    // current and last logged result of bootstrapWaitReason

	pendingHellos map[string]*helloCall // by address

	foreignAddrs []string // addresses of nodes that belong to other clusters
	skewedNodes  []NodeID // nodes whose clock skew has been logged
}

func (f *bootstrapState) setChosen(ids []NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.chosen = ids
}

// grantPromise promises to let id bootstrap the cluster, unless another node holds an unexpired promise.
func (f *bootstrapState) grantPromise(id NodeID, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.promised != "" && f.promised != id && now.Before(f.promiseExpiry) {
		return false
	}
	f.promised, f.promiseExpiry = id, now.Add(promiseTTL)
	return true
}

// handlePromise handles a node's request to bootstrap the cluster.
func (c *Consensus) handlePromise(m rpcRequest) error {
	switch {
	case c.isBootstrapped():
		return errors.New("there is a cluster")
	case !slices.Contains(m.Set, c.o.ID) || !c.bootstrap.grantPromise(m.Node, time.Now()):
		return errors.New("another is to form the cluster")
	}
	return nil
}

// isBootstrapped reports whether this node has a log, had one, or is bootstrapping one.
func (c *Consensus) isBootstrapped() bool {
	c.bootstrap.mu.Lock()
	initiated := c.bootstrap.initiated
	c.bootstrap.mu.Unlock()
	if initiated || c.State().Cluster().ID != "" {
		return true
	}
	e, _ := c.engine()
	return e != nil && len(e.servers()) > 0
}

// localHello returns this node's hello. If requester is not nil, it includes what this node knows about the requester.
func (c *Consensus) localHello(requester *hello) *hello {
	s := c.State()
	h := &hello{ID: c.o.ID, Name: c.o.Name, Addr: c.o.Addr, Cluster: c.o.Cluster, Expect: c.o.Expect, Boot: c.o.Boot, Run: c.o.Run}
	h.ClusterID, h.Epoch = s.Cluster().ID, s.Cluster().Epoch
	h.Formed, h.Room, h.Clock = c.isBootstrapped(), c.hasSpaceToLead(), c.o.now().UnixMilli()
	e, _ := c.engine()
	h.Aside = e == nil
	h.Leader, _ = c.Leader()
	c.bootstrap.mu.Lock()
	h.Chosen = c.bootstrap.chosen
	c.bootstrap.mu.Unlock()
	if requester != nil {
		if n, ok := s.Node(requester.ID); ok {
			h.KnownBoot, h.KnownRun, h.Removed = n.Boot, n.Run, n.Removed
		}
		if requester.Join != nil && h.ClusterID != "" { // dry run: the resulting state is discarded
			_, r := s.Apply(Command{Change: requester.Join}, s.Index()+1, s.Now())
			h.Refusal = r.Reason
		}
	}
	return h
}

// collectHellos exchanges hellos with all targets concurrently. It omits nodes that do not respond in time.
func (c *Consensus) collectHellos(ctx context.Context) (list []hello) {
	ctx, cancel := context.WithTimeout(ctx, c.o.Timeouts.Heartbeat)
	defer cancel()
	m := rpcRequest{Kind: rpcHello, Hello: c.localHello(nil)}
	m.Hello.Join = c.joinChange()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, addr := range c.remoteAddrs() {
		wg.Go(func() {
			h, ok := c.exchangeHello(ctx, addr, m)
			if !ok {
				return
			}
			if h.ID == c.o.ID {
				c.recordDuplicate(addr, &h)
				return
			}
			h.Addr = cmp.Or(h.Addr, addr)
			if c.isForeignNode(addr, &h) {
				return
			}
			c.warnClockSkew(&h)
			if !h.Aside {
				c.addrs.record(h)
			}
			mu.Lock()
			defer mu.Unlock()
			list = append(list, h)
		})
	}
	wg.Wait()
	slices.SortFunc(list, func(a, b hello) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// remoteAddrs returns the target addresses, excluding this node's own.
func (c *Consensus) remoteAddrs() []string {
	targets := c.o.Targets()
	if n, known := c.State().Node(c.o.ID); known {
		targets = append(targets, n.Addr) // lets a node running on copied data find the original
	}
	slices.Sort(targets)
	return slices.DeleteFunc(slices.Compact(targets), func(addr string) bool { return addr == c.o.Addr })
}

// helloCall is an in-flight hello RPC.
type helloCall struct {
	done  chan struct{} // closed on completion
	hello *hello        // the response, or nil on failure
}

// exchangeHello sends a hello to addr, or joins a call already in flight. The call outlives ctx for a while: when many
// nodes start at once they respond slowly, and restarting the call each time would never succeed.
func (c *Consensus) exchangeHello(ctx context.Context, addr string, m rpcRequest) (h hello, ok bool) {
	f := &c.bootstrap
	f.mu.Lock()
	g := f.pendingHellos[addr]
	if g == nil {
		g = &helloCall{done: make(chan struct{})}
		if f.pendingHellos == nil {
			f.pendingHellos = map[string]*helloCall{}
		}
		f.pendingHellos[addr] = g
		go func() {
			ctx, cancel := context.WithTimeout(c.ctx, helloTimeoutFactor*c.o.Timeouts.Heartbeat)
			defer cancel()
			if r, err := c.call(ctx, addr, m); err == nil {
				g.hello = r.Hello
			}
			f.mu.Lock()
			delete(f.pendingHellos, addr)
			f.mu.Unlock()
			close(g.done)
		}()
	}
	f.mu.Unlock()
	select {
	case <-g.done:
	case <-ctx.Done():
		return h, false
	}
	if g.hello == nil {
		return h, false
	}
	return *g.hello, true
}

// isForeignNode reports whether a node belongs to a different cluster that has the same name by mistake. Such a node is
// logged once and otherwise ignored, so that it cannot disrupt this cluster.
func (c *Consensus) isForeignNode(addr string, h *hello) bool {
	own := c.State().Cluster().ID
	if own == "" || h.ClusterID == "" || own == h.ClusterID {
		return false
	}
	c.bootstrap.mu.Lock()
	warned := slices.Contains(c.bootstrap.foreignAddrs, addr)
	if !warned {
		c.bootstrap.foreignAddrs = append(c.bootstrap.foreignAddrs, addr)
	}
	c.bootstrap.mu.Unlock()
	if !warned {
		c.o.Log.Warn(fmt.Sprintf("the node at %s is of another cluster of the name %q: its id is %s, and not %s", addr, c.o.Cluster, h.ClusterID, own))
	}
	return true
}

// pollInterval returns the delay between two rounds of hellos. It grows with the number of nodes, so that each node
// gets hellos at the same rate in large and small clusters.
func (c *Consensus) pollInterval() time.Duration {
	return c.o.Timeouts.Heartbeat / 5 * time.Duration(max(1, len(c.remoteAddrs())/5))
}

// joinOrBootstrap waits until this node is part of a cluster: one that admits it (see announceLoop), or a new one that
// it or another node bootstraps.
func (c *Consensus) joinOrBootstrap(ctx context.Context, i *instance) {
	for !c.isBootstrapped() {
		self, others := *c.localHello(nil), c.collectHellos(ctx)
		c.setWaitReason(bootstrapWaitReason(self, others))
		step := nextBootstrapStep(self, others)
		c.bootstrap.setChosen(step.ids)
		if step.initiate && step.joinAddr == "" && c.tryBootstrap(ctx, i, step) {
			return
		}
		if !c.sleep(ctx, c.pollInterval()) {
			return
		}
	}
}

// tryBootstrap collects a promise from every chosen node and then bootstraps the cluster. Two nodes with different
// views cannot both succeed, because their sets share a node.
func (c *Consensus) tryBootstrap(ctx context.Context, i *instance, step bootstrapStep) bool {
	began := time.Now()
	if !c.bootstrap.grantPromise(c.o.ID, began) {
		return false
	}
	promiseCtx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	var voters []server
	for _, h := range step.chosen {
		voters = append(voters, server{id: h.ID, addr: h.Addr})
		if h.ID == c.o.ID {
			continue
		}
		if _, err := c.call(promiseCtx, h.Addr, rpcRequest{Kind: rpcPromise, Node: c.o.ID, Set: step.ids}); err != nil {
			return false
		}
	}
	c.bootstrap.mu.Lock()
	c.bootstrap.initiated = time.Since(began) < bootstrapTimeout && c.bootstrap.promised == c.o.ID
	initiated := c.bootstrap.initiated
	c.bootstrap.mu.Unlock()
	if !initiated {
		return false
	}
	if err := i.bootstrap(ctx, voters); err != nil {
		i.fail(fmt.Errorf("form the cluster: %w", err))
		return true
	}
	c.leaderLogger.notice(c, "%q is formed, of %d nodes", c.o.Cluster, len(voters))
	return true
}
