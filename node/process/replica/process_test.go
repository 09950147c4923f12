package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

// With a node unreachable and no leader, the new process waits 5 s for the cluster. It also has to load its configuration.
func TestReplicaWaitsForSlowTakeover(t *testing.T) {
	t.Parallel()
	for takeover, want := range map[time.Duration]processRole{8 * time.Second: roleConnectedReplica, time.Minute: roleReplicaAwaitingPrimary} {
		synctest.Test(t, func(t *testing.T) {
			p := New(Options{})
			p.setRole(roleReplicaAwaitingPrimary)
			timer := time.AfterFunc(takeover, func() { p.setReplicaRole(roleConnectedReplica) })
			defer timer.Stop()
			if got := p.currentRole(t.Context(), true); got != want {
				t.Errorf("takeover after %v: role %d, want %d", takeover, got, want)
			}
		})
	}
}
