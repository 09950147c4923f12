package lb

import (
	"time"

	"github.com/weir-lb/weir/lb/limit/zone"
	"github.com/weir-lb/weir/lb/wire"
)

// configureLimitSync makes limit_req zones with the sync parameter record the requests they accept, and turns recording
// off for the others.
func (g *generation) configureLimitSync(l *publisher) {
	for _, z := range g.limits {
		switch {
		case z.Requests == nil:
		case z.Conf.Sync && l.cluster != nil:
			z.Requests.EnableSync(func() { trySignal(l.countsPending) })
		default:
			z.Requests.EnableSync(nil)
		}
	}
}

// publishCountsLoop sends the counts of synchronized limit_req zones to the cluster, pausing between batches, until the
// balancer is closed.
func (b *Balancer) publishCountsLoop() {
	for batchDelay := time.Duration(0); ; {
		select {
		case <-b.stop:
			return
		case <-time.After(batchDelay):
		}
		select {
		case <-b.stop:
			return
		case <-b.publisher.countsPending:
			batchDelay = b.publisher.publishCounts(b.current.Load())
		}
	}
}

// publishCounts sends the pending counts of all zones and returns how long to wait before the next batch.
func (l *publisher) publishCounts(g *generation) (batchDelay time.Duration) {
	for name, z := range g.limits {
		if !z.Conf.Sync {
			continue
		}
		if l.counts = z.Requests.TakePending(l.counts[:0]); len(l.counts) > 0 {
			batchDelay = l.cluster.PublishCounts(name, l.counts)
		}
	}
	return batchDelay
}

// AddCounts adds requests that another node accepted under a rate limit, delay ago. It ignores zones that this node's
// configuration lacks or does not synchronize.
func (b *Balancer) AddCounts(name string, list []zone.Count, delay time.Duration) {
	if g := b.current.Load(); g != nil {
		if z := g.limits[name]; z != nil && z.Conf.Sync {
			z.Requests.Add(list, int64(z.Conf.Rate), (wire.Now()-int64(delay))/int64(time.Millisecond))
		}
	}
}
