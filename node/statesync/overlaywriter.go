package statesync

import (
	"maps"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/upstream"
)

// overlayWriter holds what the balancer's overlay is made of.
type overlayWriter struct {
	mu        task.SlowMutex // held while the balancer saves state files
	committed upstream.Overlay
	suspended []config.UpstreamKey
}

// SuspendServerEdits makes the balancer ignore the added, changed and removed servers of exactly these upstreams. Admin states still apply.
func (f *Syncer) SuspendServerEdits(upstreams []config.UpstreamKey) {
	f.updateOverlay(func(w *overlayWriter) { w.suspended = slices.Clone(upstreams) })
}

// updateOverlay passes the overlay to the balancer after a change.
func (f *Syncer) updateOverlay(change func(*overlayWriter)) {
	if err := f.overlayWriter.update(change, f.Balancer.SetUpstreamOverlay); err != nil {
		f.log.Logf(errorlog.Alert, 0, "cluster: cannot apply runtime upstream changes: %v", err)
	}
	f.Pools.SetDNSWatches(f.Balancer.DNSQueries())
}

func (w *overlayWriter) update(change func(*overlayWriter), apply func(upstream.Overlay) error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w)
	next := w.committed
	if len(w.suspended) > 0 {
		next.Upstreams = maps.Clone(next.Upstreams)
	}
	for _, key := range w.suspended {
		if edits, ok := next.Upstreams[key]; ok {
			next.Upstreams[key] = upstream.ServerEdits{AdminStates: edits.AdminStates}
		}
	}
	return apply(next)
}
