package lb

import (
	"slices"

	"github.com/weir-lb/weir/config"
)

// Readiness says whether a node should receive traffic, and if not, why.
type Readiness int32

// Readiness values.
const (
	Ready    Readiness = iota
	Starting           // waiting for the startup sync with other nodes
	Refused            // rejected by its cluster
	Draining
)

// String returns the text that a `ready` location responds with.
func (r Readiness) String() string {
	switch r {
	case Starting:
		return "starting"
	case Refused:
		return "refused by the cluster"
	case Draining:
		return "draining"
	}
	return "ready"
}

// Readiness returns the node's current readiness.
func (b *Balancer) Readiness() Readiness {
	if b.front.Draining() {
		return Draining
	}
	return Readiness(b.readiness.Load())
}

// SetReadiness sets the value that Readiness returns. It does not open or close any port.
func (b *Balancer) SetReadiness(r Readiness) { b.readiness.Store(int32(r)) }

// SetDraining steers clients to other nodes: `ready` reports draining and each connection closes after its next
// response. New clients are still served. SetDraining(false) undoes this.
func (b *Balancer) SetDraining(on bool) {
	b.SetReadiness(Ready)
	if on {
		b.SetReadiness(Draining)
	}
	b.front.SetDraining(on)
}

// DelayListen keeps the client ports closed until Listen, whichever configuration is active. Call it before the first
// configuration starts.
func (b *Balancer) DelayListen() {
	b.SetReadiness(Starting)
	b.sockets.DelayListen()
}

// Listen opens the ports that DelayListen kept closed.
func (b *Balancer) Listen() error {
	b.SetReadiness(Ready)
	return b.sockets.StartListening()
}

// markEarlyListeners exempts from DelayListen the addresses that have a `ready` or `live` location and proxy nothing.
func (c *compiler) markEarlyListeners() error {
	if c.g.conf.HTTP == nil {
		return nil
	}
	hasProbe, hasProxy := map[string]bool{}, map[string]bool{}
	for _, s := range c.g.conf.HTTP.Servers {
		t, l := classifyLocations(s.Locations)
		for i := range s.Listens {
			spec, err := c.listenSpec(&s.Listens[i])
			if err != nil {
				return err
			}
			hasProbe[spec.Name()], hasProxy[spec.Name()] = hasProbe[spec.Name()] || t, hasProxy[spec.Name()] || l
		}
	}
	for i := range c.g.specs {
		name := c.g.specs[i].Name()
		c.g.specs[i].Early = hasProbe[name] && !hasProxy[name]
	}
	return nil
}

// classifyLocations reports whether any location is a `ready` or `live` probe, and whether any proxies to an upstream.
func classifyLocations(list []*config.Location) (hasProbe, hasProxy bool) {
	for _, l := range list {
		inner := l.Locations
		for _, step := range l.Rewrite {
			if op, ok := step.(*config.If); ok {
				inner = append(slices.Clip(inner), op.Body)
			}
		}
		t, p := classifyLocations(inner)
		hasProbe, hasProxy = hasProbe || t || l.Ready || l.Live, hasProxy || p || l.Proxy != nil
	}
	return hasProbe, hasProxy
}
