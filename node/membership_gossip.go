package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/link"
)

func (c *cluster) openGossip(o clusterOptions) error {
	g := c.resources
	meta := gossip.Meta{
		Name: g.conf.Node, Link: config.PeerAddr(g.conf.Listen).String(), Boot: g.identity.Boot,
		Level: consensus.Level,
	}
	var err error
	if meta.Addresses, err = c.prepareVIPs(o); err != nil {
		return err
	}
	c.meta.Store(&meta)
	c.keysMu.Lock()
	defer c.keysMu.Unlock()
	c.gossipKeyring = gossipKeys(c.state(), c.secrets[0], time.Now())
	opened, err := gossip.Open(gossip.Options{
		ID: g.identity.ID, Cluster: g.conf.Name, Listen: g.conf.Listen, Keys: c.gossipKeyring, Meta: meta,
		Large:    max(g.conf.Expect, len(g.conf.Join), c.numKnownNodes()) > largeClusterSize,
		Stream:   c.link.Load().Sync(),
		RemoteID: func(conn net.Conn) string { return conn.(*link.Conn).Node().ID },
		Allow:    g.allowFunc(),
		Admit:    c.admitMember, Expected: c.knownGossipAddrs,

		OnMembers:  c.syncer.onMembers,
		OnReports:  c.syncer.onReports,
		OnFresh:    c.syncer.onReportsFresh,
		OnRecords:  c.syncer.onRecords,
		OnSessions: c.syncer.sessionSync.onSessions,
		OnCounts:   c.syncer.sessionSync.onCounts,
		Log:        func(level, text string) { c.logf(level, "%s", text) },
	})
	if err != nil {
		return errors.Join(err, c.vipAgent.Load().Close()) // else the privileged process waits for its connection to close
	}
	c.gossip.Store(opened)
	c.syncer.publishConfig()
	return nil
}

func (c *cluster) logf(level, format string, args ...any) {
	l, err := errorlog.ParseLevel(level)
	if err != nil {
		l = errorlog.Error
	}
	c.log.Logf(l, 0, format, args...)
}

// admitMember is gossip's admission check.
func (c *cluster) admitMember(m gossip.Member) error { return checkMemberAdmission(c.state(), &m) }

// filterAdmitted drops members that are no longer admitted. The node table may reject a member after gossip has
// accepted it.
func (c *cluster) filterAdmitted(list []gossip.Member) []gossip.Member {
	s := c.state()
	return slices.DeleteFunc(list, func(m gossip.Member) bool { return checkMemberAdmission(s, &m) != nil })
}

// checkMemberAdmission rejects removed nodes and nodes that claim another node's name. An unknown node is accepted so
// that it can join.
func checkMemberAdmission(s *consensus.State, m *gossip.Member) error {
	n, known := s.Node(consensus.NodeID(m.ID))
	if known && n.Removed {
		return fmt.Errorf("node %q was removed from the cluster", n.Name)
	}
	if owner, taken := s.NodeByName(m.Name); taken && owner != consensus.NodeID(m.ID) {
		return fmt.Errorf("the name %q is that of another node", m.Name)
	}
	return nil
}

// largeClusterSize is the number of nodes, known or configured at startup, above which failure detection is less
// aggressive.
const largeClusterSize = 32

// How often the node publishes its load and checks for expired secrets.
const (
	loadReportInterval   = time.Second
	secretExpiryInterval = time.Minute
)

// runPeriodicTasks runs the cluster's timers until ctx is done.
func (c *cluster) runPeriodicTasks(ctx context.Context) {
	load, secrets := time.NewTicker(loadReportInterval), time.NewTicker(secretExpiryInterval)
	defer load.Stop()
	defer secrets.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-load.C:
			if c.consensus.Load().Removed() {
				c.stopGossipAfterRemoval()
			}
			c.setRejected(c.consensus.Load().Refusal() != nil)
			c.gossip.Load().SetLoad(uint16(min(c.syncer.balancer.Connections(), math.MaxUint16)))
			c.syncer.retryConfigComparisons()
		case <-secrets.C:
			c.applySecrets(c.state())
		}
	}
}

// stopGossipAfterRemoval stops gossip on a removed node, which from then on ignores the other nodes and does the shared
// work by itself.
func (c *cluster) stopGossipAfterRemoval() {
	if c.gossipStopped.Load() {
		return
	}
	err := c.leaveGossip()
	c.gossipStopped.Store(true)
	if err != nil {
		c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // harmless: the node is no longer a member
	}
	c.syncer.onMembers(nil)
}

// leaveGossip announces that this node is stopping and may return, then closes gossip. A rejected node announces
// nothing, because it may be a clone of a running node.
func (c *cluster) leaveGossip() error {
	if c.gossipStopped.Load() {
		return nil
	}
	g := c.gossip.Load()
	if c.announceStop() {
		if err := g.Leave(time.Second); err != nil {
			c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // failure detection will notice
		}
	}
	return g.Close()
}

// announceStop announces that this node is stopping, unless the cluster rejects it, and reports whether it did.
func (c *cluster) announceStop() bool {
	raft := c.consensus.Load()
	if !raft.Removed() && raft.Refusal() != nil {
		return false
	}
	c.updateMeta(metaBroadcastTimeout, func(m *gossip.Meta) { m.Ready, m.Restarting = false, true })
	return true
}

// metaBroadcastTimeout bounds the wait for a metadata update to be broadcast.
const metaBroadcastTimeout = time.Second

// updateMeta changes this node's gossip metadata and waits up to limit for the broadcast.
func (c *cluster) updateMeta(limit time.Duration, change func(*gossip.Meta)) {
	c.metaMu.Lock()
	defer c.metaMu.Unlock()
	meta := *c.meta.Load()
	change(&meta)
	c.meta.Store(&meta)
	c.vipAgent.Load().Wake()
	c.gossip.Load().SetMeta(meta, limit)
}

// setRejected publishes, in gossip and in the readiness status, whether the cluster rejects this node.
func (c *cluster) setRejected(refused bool) {
	if refused != c.meta.Load().Refused && !c.gossipStopped.Load() {
		c.updateMeta(metaBroadcastTimeout, func(m *gossip.Meta) { m.Refused = refused })
	}
	switch b := c.syncer.balancer; {
	case !c.portsOpen.Load() || c.meta.Load().Draining:
	case refused:
		b.SetReadiness(lb.Refused)
	case b.Readiness() == lb.Refused:
		b.SetReadiness(lb.Ready)
	}
}

// announceDrain marks the node as draining in its readiness status and in gossip.
func (c *cluster) announceDrain() {
	if c != nil {
		c.syncer.balancer.SetReadiness(lb.Draining)
		c.setDraining(true)
	}
}

// setDraining publishes in gossip whether this node is draining.
func (c *cluster) setDraining(on bool) {
	if c != nil && c.gossip.Load() != nil && !c.gossipStopped.Load() {
		c.updateMeta(metaBroadcastTimeout, func(m *gossip.Meta) { m.Ready, m.Draining = !on, on })
	}
}

// discoverNodes looks for other nodes until ctx is done. It resolves the `join` names each time, because DNS may
// change.
func (c *cluster) discoverNodes(ctx context.Context, names joinResolver) {
	conf := c.resources.conf
	before, found := "", sync.OnceFunc(func() { close(c.joinResolved) })
	c.gossip.Load().JoinLoop(ctx, func() []string {
		limit, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		at, err := joinTargets(limit, names, conf)
		if err != nil && err.Error() != before {
			before = err.Error()
			c.log.Logf(errorlog.Warn, 0, "cluster: %v", err)
		}
		c.joinAddrs.Store(&at)
		found()
		if c.closedReason.Load() != nil && c.state().Cluster().ID == "" {
			return nil // a rejected node has no gossip keys; see statesync_startup.go
		}
		var list []string
		for _, at := range at {
			list = append(list, at.String())
		}
		return slices.AppendSeq(list, maps.Values(c.knownGossipAddrs()))
	})
}
