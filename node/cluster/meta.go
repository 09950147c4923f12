package cluster

import (
	"context"
	"time"

	"github.com/weir-lb/weir/gossip"
)

// metaBroadcastTimeout bounds the wait for a metadata update to be broadcast.
const metaBroadcastTimeout = time.Second

// SetSharesLoad publishes in gossip whether this node takes part in load sharing.
func (c *Cluster) SetSharesLoad(on bool) {
	if on == (c.sharesLoadSince.Load() != 0) {
		return
	}
	var since uint64
	if on {
		since = uint64(max(1, time.Now().UnixMilli()))
	}
	c.sharesLoadSince.Store(since)
	if c.Gossip() != nil && !c.gossipStopped.Load() {
		c.sendMeta(0, func(*gossip.NodeMeta) {})
	}
}

// SelfGossipMeta returns this node's gossip metadata. It is empty on a standalone node and before Open.
func (c *Cluster) SelfGossipMeta() gossip.NodeMeta {
	if meta := c.selfMeta.Load(); meta != nil {
		return *meta
	}
	return gossip.NodeMeta{}
}

// RefreshMeta derives this node's gossip metadata again. It waits for nothing.
func (c *Cluster) RefreshMeta() {
	if c.selfMeta.Load() != nil {
		c.changeMeta(func(*gossip.NodeMeta) {})
	}
}

// PublishAddresses sets gossip.NodeMeta.Addresses, and passes it to gossip.
func (c *Cluster) PublishAddresses(claims string) {
	c.sendMeta(0, func(m *gossip.NodeMeta) { m.Addresses = claims })
}

// deriveStatus sets the fields of this node's gossip metadata that follow from its state.
func (c *Cluster) deriveStatus(m *gossip.NodeMeta) {
	c.failover.Describe(m)
	m.Refused = c.Raft().RejectionError() != nil
	m.Impairments = uint8(c.localImpairments())
	m.SharesLoadSince = c.sharesLoadSince.Load()
}

// changeMeta changes this node's gossip metadata, which sendMeta then passes to the other nodes.
func (c *Cluster) changeMeta(change func(*gossip.NodeMeta)) {
	c.metaMu.Lock()
	defer c.metaMu.Unlock()
	meta := *c.selfMeta.Load()
	change(&meta)
	c.deriveStatus(&meta)
	if old := c.selfMeta.Swap(&meta); *old != meta {
		c.failover.OnViewChange()
		notify(c.metaChanged)
	}
}

// sendMeta changes this node's gossip metadata, and waits up to limit for its broadcast.
func (c *Cluster) sendMeta(limit time.Duration, change func(*gossip.NodeMeta)) {
	c.sendMetaMu.Lock()
	defer c.sendMetaMu.Unlock()
	c.changeMeta(change)
	c.Gossip().SetMeta(*c.selfMeta.Load(), limit)
}

// sendMetaChanges passes the results of changeMeta to gossip until ctx is done.
func (c *Cluster) sendMetaChanges(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.metaChanged:
		}
		if !c.gossipStopped.Load() {
			c.sendMeta(0, func(*gossip.NodeMeta) {})
		}
	}
}

// AwaitMetaBroadcast waits briefly until gossip has passed on the current metadata. c may be nil.
func (c *Cluster) AwaitMetaBroadcast() {
	if c != nil && c.Gossip() != nil && !c.gossipStopped.Load() {
		c.sendMeta(0, func(*gossip.NodeMeta) {})
		c.Gossip().AwaitMetaBroadcast(metaBroadcastTimeout)
	}
}

func notify(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
