package statesync

import (
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
)

// replicaStartupTimeout limits both the sync and the wait for the replicated state of a cluster.Replica. It lets a cluster with a quorum
// release the name of a pod that has lost its volume, so that the pod has the certificates before its first client.
const replicaStartupTimeout = 4 * time.Second

// startReplica is the startup sync of a cluster.Replica, which opens its ports even if the cluster rejects it.
func (f *Syncer) startReplica(onOpened func()) {
	deadline := time.Now().Add(replicaStartupTimeout)
	summary, rejection := f.runSyncRound(replicaStartupTimeout)
	for rejection != "" && time.Now().Before(deadline) && tick.Sleep(f.cluster.Context(), retryIntervalWhenRejected/2) {
		summary, rejection = f.runSyncRound(syncIdleTimeout)
	}
	missed := f.missedStartupSync(summary)
	if rejection == "" {
		f.awaitRaftCatchUp(summary, replicaStartupTimeout)
	} else {
		f.log.Logf(errorlog.Warn, 0, "cluster: accepting clients without being a member: %s", rejection)
	}
	if missed {
		f.warnNotSynced(summary)
	}
	f.OpenClientPorts()
	onOpened()
	f.cluster.Go("change history sync", f.cluster.SyncChangeHistory)
	if missed || rejection != "" {
		f.retryStartupSync()
	}
}
