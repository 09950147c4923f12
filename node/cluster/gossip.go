package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/transport"
)

func (c *Cluster) openGossip() error {
	res := c.startupResources
	meta := gossip.NodeMeta{
		Name: res.ClusterConfig.Node, Link: config.NodeTCPAddr(res.ClusterConfig.Listen).String(), Boot: res.Identity.BootCount,
		Level: state.MaxFeatureLevel, Impairments: uint8(c.localImpairments()), Witness: c.IsWitness(),
	}
	var err error
	meta.Addresses, err = c.failover.Prepare()
	if err != nil {
		return err
	}
	c.selfMeta.Store(&meta)
	c.keysMu.Lock()
	defer c.keysMu.Unlock()
	c.gossipKeyring = gossipKeys(c.State(), c.clusterSecrets[0], time.Now())
	options := gossip.Options{
		ID: res.Identity.ID, Cluster: res.ClusterConfig.Name, Listen: res.ClusterConfig.Listen, EncryptionKeys: c.gossipKeyring, Meta: meta,
		LargeCluster: max(res.ClusterConfig.Expect, len(res.ClusterConfig.Join), c.NumKnownNodes()) > gossip.LargeClusterThreshold,
		Stream:       c.Link().GossipLayer(),
		RemoteNodeID: func(conn net.Conn) string { return conn.(*transport.Conn).RemoteNode().ID },
		AllowAddr:    res.addrFilter(),
		AdmitMember:  c.admitMember, ExpectedMembers: c.expectedGossipAddrs,
		ExpectedSize:     c.NumKnownNodes,
		OnMembersChanged: c.onMembers,
		Tasks:            c.opts.Tasks,
		Host:             res.host,
		Log:              func(level, text string) { c.logf(level, "%s", text) },
	}
	c.opts.Observer.Subscribe(&options)
	observeRecords := options.OnRecords
	options.OnRecords = func(list []gossip.Record) {
		c.failover.OnRecords(list)
		if observeRecords != nil {
			observeRecords(list)
		}
	}
	c.isGossipDelayed.Store(c.isMemberOfLargeCluster()) // until delayGossip returns
	opened, err := gossip.Open(options)
	if err != nil {
		return errors.Join(err, c.failover.Stop(func() {})) // or the privileged process would wait for the agent of the virtual IPs
	}
	c.gossip.Store(opened)
	return nil
}

func (c *Cluster) logf(level, format string, args ...any) {
	l, err := errorlog.ParseLevel(level)
	if err != nil {
		l = errorlog.Error
	}
	c.log.Logf(l, 0, format, args...)
}

func (c *Cluster) onMembers(list []gossip.Member) {
	list = c.keepAdmittedMembers(list)
	c.logMemberChanges(list)
	c.opts.Observer.OnMembers(list)
	c.failover.OnMembers()
}

// memberState is a node's last state in gossip.
type memberState struct {
	alive     bool
	bootCount uint64
}

// logMemberChanges logs nodes that came up, restarted, stopped or failed.
func (c *Cluster) logMemberChanges(members []gossip.Member) {
	earlier := c.lastMemberStates
	c.lastMemberStates = make(map[string]memberState, len(members))
	for _, m := range members {
		if m.ID == string(c.SelfID()) {
			continue
		}
		before, known := earlier[m.ID]
		c.lastMemberStates[m.ID] = memberState{alive: m.Alive, bootCount: m.Boot}
		switch {
		case m.Alive && (!known || !before.alive):
			c.log.Logf(errorlog.Notice, 0, "cluster: node %q (%s) is alive", m.Name, m.Link)
		case m.Alive && before.bootCount != m.Boot:
			c.log.Logf(errorlog.Notice, 0, "cluster: node %q has restarted", m.Name)
		case known && before.alive && !m.Alive && m.Restarting:
			c.log.Logf(errorlog.Notice, 0, "cluster: node %q is shutting down", m.Name)
		case known && before.alive && !m.Alive:
			c.log.Logf(errorlog.Warn, 0, "cluster: node %q is unreachable", m.Name)
		}
	}
}

// keepAdmittedMembers drops gossip members that the replicated node table no longer admits.
func (c *Cluster) keepAdmittedMembers(list []gossip.Member) []gossip.Member {
	return slices.DeleteFunc(list, func(m gossip.Member) bool { return c.admitMember(m) != nil })
}

// admitMember keeps removed nodes, and nodes that claim another node's name, out of gossip. An unknown node is accepted
// so that it can join.
func (c *Cluster) admitMember(m gossip.Member) error {
	if name, isMember := c.memberNamesByID()[m.ID]; isMember && name == m.Name { // names are unique in the node table
		return nil
	}
	s := c.State()
	if n, _ := s.Node(state.NodeID(m.ID)); n.Removed {
		return fmt.Errorf("node %q was removed from the cluster", n.Name)
	}
	if c.IsReplica() && m.ID == string(c.SelfID()) { // its state may still list its former identity
		return nil
	}
	if owner, taken := s.NodeByName(m.Name); taken && owner != state.NodeID(m.ID) {
		return fmt.Errorf("node name %q is already in use", m.Name)
	}
	return nil
}

// Intervals at which this node checks its own status, and whether secrets have expired.
const (
	statusInterval       = 500 * time.Millisecond
	secretExpiryInterval = time.Minute
)

// runPeriodicTasks runs the cluster's timers until ctx is done.
func (c *Cluster) runPeriodicTasks(ctx context.Context) {
	secrets := time.NewTicker(secretExpiryInterval)
	defer secrets.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(statusInterval):
			if c.Raft().Removed() {
				c.stopGossipAfterRemoval()
			}
			c.RefreshMeta()
		case <-secrets.C:
			c.applySecrets(c.State())
		}
	}
}

// HasLeftGossip reports whether the node was removed from the cluster, or has called ReportEmptyMemberList.
func (c *Cluster) HasLeftGossip() bool { return c.gossipStopped.Load() }

// stopGossipAfterRemoval stops gossip on a removed node. From then on the node ignores the others and runs all health
// checks and DNS lookups itself.
func (c *Cluster) stopGossipAfterRemoval() {
	if c.gossipStopped.Load() {
		return
	}
	err := c.leaveGossip()
	c.gossipStopped.Store(true)
	if err != nil {
		c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // log at info level: the node is no longer a member, so the error is harmless
	}
	c.onMembers(nil)
}

// leaveGossip announces that this node is stopping but remains a member, then closes gossip. A node that the cluster
// rejects announces nothing, because it may be a clone of a running node.
func (c *Cluster) leaveGossip() error {
	if c.gossipStopped.Load() {
		return nil
	}
	g := c.Gossip()
	if c.announceStop() {
		if err := g.Leave(time.Second); err != nil {
			c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // log at info level: the other nodes will detect the exit anyway
		}
	}
	return g.Close()
}

// announceStop announces that this node is stopping, unless the cluster rejects it, and reports whether it did.
func (c *Cluster) announceStop() bool {
	raft := c.Raft()
	if !raft.Removed() && raft.RejectionError() != nil {
		return false
	}
	c.sendMeta(metaBroadcastTimeout, func(m *gossip.NodeMeta) {
		m.Restarting = true
		m.KeepsServing = c.keepsServing.Load()
	})
	return true
}

// CloseWhileServing is Close for a node that still has clients, as in an upgrade. It tells the other nodes so.
func (c *Cluster) CloseWhileServing() error {
	if c == nil {
		return nil
	}
	c.keepsServing.Store(true)
	defer c.keepsServing.Store(false)
	return c.Close()
}

// GossipStats returns the gossip counters, which are zero until gossip is open.
func (c *Cluster) GossipStats() (s gossip.Stats) {
	if g := c.Gossip(); g != nil {
		s = g.Stats()
	}
	return s
}

// JoinAddrsResolved returns a channel that is closed once LinkAddrs includes the `join` targets.
func (c *Cluster) JoinAddrsResolved() <-chan struct{} { return c.joinAddrsResolved }

// joinIntervalPerMember spaces the attempts of JoinGossip, each of which transfers the whole member list.
const joinIntervalPerMember = 10 * time.Millisecond

// JoinGossip makes one attempt to join gossip through the node with the given node-to-node TCP address, unless it has just made one.
func (c *Cluster) JoinGossip(ctx context.Context, linkAddr string) {
	last := c.lastGossipJoin.Load()
	isDue := last == nil || time.Since(*last) >= joinIntervalPerMember*time.Duration(c.NumAliveNodes())
	if !isDue || c.isGossipDelayed.Load() || !c.lastGossipJoin.CompareAndSwap(last, new(time.Now())) {
		return
	}
	if at := gossipAddr(linkAddr); at != "" {
		_, _ = c.Gossip().Join(ctx, []string{at}) // ignore the error: the caller retries
	}
}

// discoverNodes looks for other nodes until ctx is done. It resolves the `join` names each time, because DNS may
// change, and then calls resolved.
func (c *Cluster) discoverNodes(ctx context.Context, resolved func()) {
	lastErr := ""
	var firstRound sync.Once
	c.Gossip().JoinLoop(ctx, func() []string {
		seeds, err := c.lookUpSeeds(ctx)
		if err != nil && err.Error() != lastErr {
			lastErr = err.Error()
			c.log.Logf(errorlog.Warn, 0, "cluster: %v", err)
		}
		targets := c.setJoinAddrs(seeds)
		c.joinAddrsComplete.Store(!isLookupFailure(err))
		resolved()
		if c.RejectionReason() != "" && c.State().Cluster().ID == "" {
			return nil // do not try to join: the cluster rejects this node, which has no gossip keys
		}
		firstRound.Do(func() { c.delayGossip(ctx, seeds) })
		var list []string
		for _, at := range targets {
			list = append(list, at.String())
		}
		return slices.AppendSeq(list, maps.Values(c.expectedGossipAddrs()))
	})
}

// IsIsolated reports whether no other node has answered this one's pings recently, although some count as alive.
func (c *Cluster) IsIsolated() bool {
	g := c.Gossip()
	return g != nil && g.Isolated()
}

// IsShortOfCPU reports whether this node of a cluster gets so little CPU time that it must not hold a timeout against another one.
func (c *Cluster) IsShortOfCPU() bool {
	g := c.Gossip()
	return g != nil && g.IsShortOfCPU()
}
