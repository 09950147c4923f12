package purge

import (
	"context"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// ReplicaCalls implements admin.ReplicaServer. Package replica makes the call for the balancer of an old process.
func (f *Feature) ReplicaCalls() []admin.ReplicaCall {
	return []admin.ReplicaCall{admin.NewReplicaCall("/purge", f.applyReplicaPurge)}
}

// applyReplicaPurge applies a cache purge that an old process has received from a client.
func (f *Feature) applyReplicaPurge(_ context.Context, p lb.Purge) (found bool, err error) {
	found, _ = f.purgeLocal(p) // ignore the error, which the cache has logged
	if p.Explicit {
		f.Enqueue(p.Zone, p.Key)
	}
	return found, nil
}
