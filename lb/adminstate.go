package lb

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

// PeersOf returns the current addresses of an upstream, or nil if there is no such upstream.
func (b *Balancer) PeersOf(key config.UpstreamKey) []*upstream.Peer {
	if u := b.table.Find(key); u != nil && u.Pool() != nil {
		return u.Pool().Peers()
	}
	return nil
}

// Config returns the active configuration, which is read-only, or nil before the first one.
func (b *Balancer) Config() *config.Config {
	if g := b.current.Load(); g != nil {
		return g.conf
	}
	return nil
}
