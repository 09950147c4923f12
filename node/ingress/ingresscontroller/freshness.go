package ingresscontroller

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	// A watch notices lost packets late, and at a different time on each replica. Probes notice them within the sum of these.
	apiProbeInterval = 2 * time.Second
	apiProbeTimeout  = 3 * time.Second
	// outdatedDelay is how long another replica must have been current while this one was not. When the API server fails or returns, all
	// replicas notice within that time.
	outdatedDelay = 9 * time.Second
	// failingWatchDelay replaces it while only watches fail. After an outage, the replicas take different times to list the objects again.
	failingWatchDelay = 45 * time.Second
)

// runFreshness maintains isCurrent and outdatedErr. The latter stays set until this replica is current, even if the others fail too,
// because their objects are still newer.
func (r *Replica) runFreshness(ctx context.Context) {
	var unreachable, behind sustained.Condition
	for tick.Sleep(ctx, apiProbeInterval) {
		if !r.HasRoutes() {
			continue
		}
		probeErr := r.probeAPIServer(ctx)
		err := cmp.Or(probeErr, r.controller.objects.watchErr())
		r.isCurrent.Store(err == nil)
		isBehind := err != nil && r.isAnotherCurrent(ctx)
		unreachableFor := unreachable.Update(isBehind && probeErr != nil)
		behindFor := behind.Update(isBehind)
		if err == nil || unreachableFor >= outdatedDelay || behindFor >= failingWatchDelay {
			recordError(&r.outdatedErr, err)
		}
	}
}

// probeAPIServer returns an error unless the API server responds, with any status.
func (r *Replica) probeAPIServer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiProbeTimeout)
	defer cancel()
	if err := r.opts.API.Do(ctx, http.MethodGet, "/version", nil, nil); discovery.StatusCode(err) == 0 {
		return err
	}
	return nil
}

func (r *Replica) isAnotherCurrent(ctx context.Context) bool {
	var addrs []string
	for _, m := range r.cluster.Members() {
		if m.Alive && m.ID != string(r.cluster.SelfID()) {
			addrs = append(addrs, m.Link)
		}
	}
	return slices.ContainsFunc(r.askReplicas(ctx, addrs), func(s replicaStatus) bool { return s.IsCurrent })
}
