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
	if meta.Addresses, err = c.prepareAddresses(o); err != nil {
		return err
	}
	c.member.Store(&meta)
	c.keysMu.Lock()
	defer c.keysMu.Unlock()
	c.keys = gossipKeys(c.state(), c.secrets[0], time.Now())
	opened, err := gossip.Open(gossip.Options{
		ID: g.identity.ID, Cluster: g.conf.Name, Listen: g.conf.Listen, Keys: c.keys, Meta: meta,
		Large:  max(g.conf.Expect, len(g.conf.Join), c.knownNodes()) > largeCluster,
		Stream: c.link.Load().Sync(),
		Who:    func(conn net.Conn) string { return conn.(*link.Conn).Node().ID },
		Allow:  g.allow(),
		Admit:  c.admitMember, Expected: c.remembered,

		OnMembers:  c.feed.meet,
		OnReports:  c.feed.hearReports,
		OnFresh:    c.feed.refresh,
		OnRecords:  c.feed.hearRecords,
		OnSessions: c.feed.sharing.hear,
		OnCounts:   c.feed.sharing.hearCounts,
		Log:        func(level, text string) { c.logf(level, "%s", text) },
	})
	if err != nil {
		return errors.Join(err, c.addresses.Load().Close()) // else the keeper waits for the end of its line
	}
	c.gossip.Store(opened)
	c.feed.publishConfig()
	return nil
}

func (c *cluster) logf(level, format string, args ...any) {
	l, err := errorlog.ParseLevel(level)
	if err != nil {
		l = errorlog.Error
	}
	c.log.Logf(l, 0, format, args...)
}

// admitMember decides which nodes gossip takes for members.
func (c *cluster) admitMember(m gossip.Member) error { return admitsMember(c.state(), &m) }

// admitted gives the members that are admitted still: of some the table of nodes
// tells only later that they are not.
func (c *cluster) admitted(list []gossip.Member) []gossip.Member {
	s := c.state()
	return slices.DeleteFunc(list, func(m gossip.Member) bool { return admitsMember(s, &m) != nil })
}

// admitsMember is the rule: neither nodes that were removed, nor those that claim
// another's name. Who is not in the table may come, to join.
func admitsMember(s *consensus.State, m *gossip.Member) error {
	n, known := s.Node(consensus.NodeID(m.ID))
	if known && n.Removed {
		return fmt.Errorf("node %q was removed from the cluster", n.Name)
	}
	if owner, taken := s.Owner(m.Name); taken && owner != consensus.NodeID(m.ID) {
		return fmt.Errorf("the name %q is that of another node", m.Name)
	}
	return nil
}

// largeCluster is from how many nodes on failures are detected less eagerly, if
// as many are known, or named to be joined, at the start.
const largeCluster = 32

// How often the node tells how busy it is, and looks whether a secret has had
// its time.
const (
	loadPause   = time.Second
	secretPause = time.Minute
)

// keepTime does what is due now and then, until ctx ends.
func (c *cluster) keepTime(ctx context.Context) {
	load, secrets := time.NewTicker(loadPause), time.NewTicker(secretPause)
	defer load.Stop()
	defer secrets.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-load.C:
			if c.consensus.Load().Removed() {
				c.withdraw()
			}
			c.noteRefusal(c.consensus.Load().Refusal() != nil)
			c.gossip.Load().SetLoad(uint16(min(c.feed.balancer.Connections(), math.MaxUint16)))
			c.feed.compareAgain()
		case <-secrets.C:
			c.adoptSecrets(c.state())
		}
	}
}

// withdraw ends gossip on a node that was removed: what the others say is none of
// its business any more, and it does for itself what they shared.
func (c *cluster) withdraw() {
	if c.withdrawn.Load() {
		return
	}
	err := c.leaveGossip()
	c.withdrawn.Store(true)
	if err != nil {
		c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // they have no part in it any more
	}
	c.feed.meet(nil)
}

// leaveGossip tells the others that this node goes, and may be back, and stops. One
// that the cluster refuses says nothing: it may be a copy of one that runs.
func (c *cluster) leaveGossip() error {
	if c.withdrawn.Load() {
		return nil
	}
	g := c.gossip.Load()
	if c.goes() {
		if err := g.Leave(time.Second); err != nil {
			c.log.Logf(errorlog.Info, 0, "cluster: %v", err) // they will find out
		}
	}
	return g.Close()
}

// goes tells the others that this node does, unless the cluster refuses it, and reports whether they have been told.
func (c *cluster) goes() bool {
	agreement := c.consensus.Load()
	if !agreement.Removed() && agreement.Refusal() != nil {
		return false
	}
	c.changeMeta(tellTime, func(m *gossip.Meta) { m.Ready, m.Restarting = false, true })
	return true
}

// tellTime is how long a change of Meta may wait to be on its way.
const tellTime = time.Second

// changeMeta tells all members something new of this node, and waits until it is on its way, for so long at most.
func (c *cluster) changeMeta(limit time.Duration, change func(*gossip.Meta)) {
	c.metaMu.Lock()
	defer c.metaMu.Unlock()
	meta := *c.member.Load()
	change(&meta)
	c.member.Store(&meta)
	c.addresses.Load().Wake()
	c.gossip.Load().SetMeta(meta, limit)
}

// noteRefusal tells the others, and who asks whether this node may get clients,
// that the cluster refuses it, or no longer does.
func (c *cluster) noteRefusal(refused bool) {
	if refused != c.member.Load().Refused && !c.withdrawn.Load() {
		c.changeMeta(tellTime, func(m *gossip.Meta) { m.Refused = refused })
	}
	switch b := c.feed.balancer; {
	case !c.arrived.Load() || c.member.Load().Draining:
	case refused:
		b.SetReadiness(lb.Refused)
	case b.Readiness() == lb.Refused:
		b.SetReadiness(lb.Ready)
	}
}

// drains tells everybody that this node is about to take nothing new.
func (c *cluster) drains() {
	if c != nil {
		c.feed.balancer.SetReadiness(lb.Draining)
		c.setDraining(true)
	}
}

// setDraining tells the other nodes whether this one sends its clients to them.
func (c *cluster) setDraining(on bool) {
	if c != nil && c.gossip.Load() != nil && !c.withdrawn.Load() {
		c.changeMeta(tellTime, func(m *gossip.Meta) { m.Ready, m.Draining = !on, on })
	}
}

// seek looks for other nodes until ctx ends: names may lead elsewhere tomorrow.
func (c *cluster) seek(ctx context.Context, names lookup) {
	conf := c.resources.conf
	before, found := "", sync.OnceFunc(func() { close(c.sought) })
	c.gossip.Load().Seek(ctx, func() []string {
		limit, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		at, err := joinTargets(limit, names, conf)
		if err != nil && err.Error() != before {
			before = err.Error()
			c.log.Logf(errorlog.Warn, 0, "cluster: %v", err)
		}
		c.targets.Store(&at)
		found()
		if c.closed.Load() != nil && c.state().Cluster().ID == "" {
			return nil // who is not let in has no keys to gossip with; see arrive.go
		}
		var list []string
		for _, at := range at {
			list = append(list, at.String())
		}
		return slices.AppendSeq(list, maps.Values(c.remembered()))
	})
}
