package lb

import (
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/wire"
)

// shareCounts has the zones of limits that nodes keep together tell what they let
// in, and the others not.
func (g *generation) shareCounts(l *learning) {
	for _, z := range g.limits {
		switch {
		case z.Requests == nil:
		case z.Conf.Sync && l.outlet != nil:
			z.Requests.Share(func() { knock(l.counted) })
		default:
			z.Requests.Share(nil)
		}
	}
}

// tellCounts passes on what these zones have let in, and has more gather each time, until the balancer is closed.
func (b *Balancer) tellCounts() {
	for gather := time.Duration(0); ; {
		select {
		case <-b.stop:
			return
		case <-time.After(gather):
		}
		select {
		case <-b.stop:
			return
		case <-b.learning.counted:
			gather = b.learning.tellCounts(b.current.Load())
		}
	}
}

// tellCounts passes on the counts of all zones, and returns for how long more are to gather.
func (l *learning) tellCounts(g *generation) (gather time.Duration) {
	for name, z := range g.limits {
		if !z.Conf.Sync {
			continue
		}
		if l.counts = z.Requests.News(l.counts[:0]); len(l.counts) > 0 {
			gather = l.outlet.Counted(name, l.counts)
		}
	}
	return gather
}

// AddCounts adds requests that another node accepted under a rate limit; they arrive late by delay. Counts for a zone
// that this node's configuration does not have, or does not share, are ignored.
func (b *Balancer) AddCounts(name string, list []zone.Count, delay time.Duration) {
	if g := b.current.Load(); g != nil {
		if z := g.limits[name]; z != nil && z.Conf.Sync {
			z.Requests.Add(list, int64(z.Conf.Rate), (wire.Now()-int64(delay))/int64(time.Millisecond))
		}
	}
}
