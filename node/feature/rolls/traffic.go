package rolls

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

// trafficState is what one process does for the running rolls.
type trafficState struct {
	*Service
	applied map[*upstream.Upstream]*document
	closing map[closingServer]context.CancelFunc
	closers sync.WaitGroup
}

type closingServer struct{ rollID, firstAddress string }

// steerTraffic passes the running rolls to the balancer, until ctx is done. It also runs in the old processes of an upgrade.
func (svc *Service) steerTraffic(ctx context.Context) {
	t := &trafficState{Service: svc}
	defer t.closers.Wait()
	defer t.apply(ctx, nil)
	for {
		changed := svc.store.Changed()
		running := slices.DeleteFunc(slices.Collect(maps.Values(svc.documents())), func(d *document) bool {
			return svc.stateOf(d) != rollreport.Running
		})
		slices.SortFunc(running, func(a, b *document) int { return a.StartedAt.Compare(b.StartedAt) })
		t.apply(ctx, running)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-svc.changed:
		}
	}
}

// apply acts on the running rolls. Of several that name an upstream, the last one decides where its clients move.
func (t *trafficState) apply(ctx context.Context, running []*document) {
	applied := map[*upstream.Upstream]*document{}
	closing := map[closingServer]context.CancelFunc{}
	for _, d := range running {
		for _, name := range d.Upstreams {
			if u := t.balancer.Upstream(config.UpstreamKey(name)); u != nil {
				applied[u] = d
			}
		}
		for _, s := range d.Servers {
			if s.Phase != rollreport.Closing || len(s.Addresses) == 0 {
				continue
			}
			id := closingServer{rollID: d.ID, firstAddress: s.Addresses[0]}
			if closing[id] == nil {
				closing[id] = t.closing[id]
			}
			if closing[id] == nil {
				closing[id] = t.startClosing(ctx, d, s.Addresses)
			}
		}
	}
	for u := range t.applied {
		if applied[u] == nil {
			u.SetRoll(nil)
		}
	}
	for u, d := range applied {
		if t.applied[u] != d {
			u.SetRoll(d.stages())
		}
	}
	for id, stop := range t.closing {
		if closing[id] == nil {
			stop()
		}
	}
	t.applied = applied
	t.closing = closing
}

// sweepInterval is how often the streams of a server are closed again, once all have had their turn. That reaches those whose response
// was still on its way, and event streams that have stalled within an event.
const sweepInterval = 500 * time.Millisecond

// startClosing closes the WebSockets and event streams of a server until stop is called.
func (t *trafficState) startClosing(ctx context.Context, d *document, addresses []string) (stop context.CancelFunc) {
	ctx, stop = context.WithCancel(ctx)
	t.closers.Go(func() {
		defer t.env.Tasks.Recover("roll traffic")
		for period := time.Duration(d.CloseOverMS) * time.Millisecond; ctx.Err() == nil; period = 0 {
			t.balancer.CloseServerStreams(ctx, d.Upstreams, addresses, period)
			tick.Sleep(ctx, sweepInterval)
		}
	})
	return stop
}

// stages tells the balancer which servers the roll will not restart again. Once it reverts, those are the ones with the old version.
func (d *document) stages() *upstream.Roll {
	roll := &upstream.Roll{Parallel: d.Parallel}
	for _, s := range d.Servers {
		stage := upstream.RollInProgress
		switch {
		case s.Phase == rollreport.Skipped:
			continue
		case d.HasReverted && s.Phase == rollreport.Restarted, !d.HasReverted && s.Phase == rollreport.Pending:
			stage = upstream.RollPending
		case s.Phase == rollreport.Restarted, s.Phase == rollreport.Reverted, s.Phase == rollreport.Pending:
			stage = upstream.RollDone
		}
		roll.Servers = append(roll.Servers, upstream.RollServer{Addrs: s.Addresses, Stage: stage})
	}
	return roll
}
