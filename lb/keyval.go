package lb

import "github.com/weir-lb/weir/lb/keyval"

// Keyvals returns the active keyval zones.
func (b *Balancer) Keyvals() keyval.Zones {
	if g := b.current.Load(); g != nil {
		return g.keyvals
	}
	return nil
}

// SetKeyvalEntry applies an entry that the cluster has committed. A nil p deletes the key.
func (b *Balancer) SetKeyvalEntry(zone, key string, p *keyval.Pair) {
	b.keyvals.ApplyCommitted(zone, key, p)
}
