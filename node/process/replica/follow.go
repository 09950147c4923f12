package replica

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
)

// redialInterval is how long a replica waits before it reconnects to the primary process, which holds the cluster
// state.
const redialInterval = 10 * time.Millisecond

// StartFollowingPrimary starts applying the updates from the primary process, which holds the cluster state after an
// upgrade. Call it after DemoteToReplica, once nothing else in this process applies cluster state.
func (p *Replicator) StartFollowingPrimary() {
	if p.currentRole(context.Background(), false) == roleOrphanedReplica {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	p.stopReplication = func() {
		cancel()
		wg.Wait()
	}
	wg.Go(func() {
		p.Tasks.Loop(ctx.Done(), "statistics report to the new process", func() { p.reportStats(ctx) })
	})
	wg.Go(func() { p.Tasks.Loop(ctx.Done(), replicationTaskName, func() { p.followLoop(ctx) }) })
}

const replicationTaskName = "replication from the new process"

// followLoop follows the primary, and reconnects until ctx is done or no process can become the primary.
func (p *Replicator) followLoop(ctx context.Context) {
	for ctx.Err() == nil {
		err := p.followPrimary(ctx)
		if errors.Is(err, errNoListener) {
			p.setReplicaRole(roleOrphanedReplica)
			return
		}
		p.setReplicaRole(roleReplicaAwaitingPrimary)
		time.Sleep(redialInterval)
	}
}

// setReplicaRole sets this replica's role, unless the process has become the primary again.
func (p *Replicator) setReplicaRole(r processRole) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.role == roleConnectedReplica || p.role == roleReplicaAwaitingPrimary {
		p.setRole(r)
	}
}

// followPrimary connects to the current primary, the process that holds the cluster state, and applies its updates
// until the connection ends.
func (p *Replicator) followPrimary(ctx context.Context) error {
	// unsent is the time from which sticky sessions may be missing in the primary process, because this replica could
	// not reach it. Sessions used since then are sent once connected.
	unsent := p.roleChangeTime().Add(-primaryResponseTimeout)
	conn, err := p.connQueue.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // closing the connection interrupts a blocked read when ctx ends
	if _, err := fmt.Fprintf(conn, "GET /follow?pid=%d HTTP/1.1\r\nHost: primary\r\n\r\n", os.Getpid()); err != nil {
		return err
	}
	out := gob.NewEncoder(conn)
	in := gob.NewDecoder(conn)
	silence := time.AfterFunc(primaryResponseTimeout, func() {
		defer p.Tasks.Recover(replicationTaskName)
		p.setReplicaRole(roleReplicaAwaitingPrimary)
	})
	defer silence.Stop()
	state := &state.State{}
	var usageSentAt time.Time
	for {
		var u replicationUpdate
		if err := in.Decode(&u); err != nil {
			return err
		}
		silence.Stop()
		if u.State != nil && state != nil {
			state, err = state.ApplyDelta(u.State)
			if err == nil {
				p.ApplyState(state)
			} else {
				p.Log.Logf(errorlog.Alert, 0,
					"cannot read the cluster state of the new process, routing the remaining clients by the last known state: %v", err)
			}
		}
		p.Balancer.ApplyUpdate(&u.Balancer)
		if p.currentRole(ctx, false) == roleReplicaAwaitingPrimary {
			// Idle connections may lead to the previous primary process.
			p.keepaliveTransport.CloseIdleConnections()
			// On error, the sticky sessions are sent to the next primary process.
			_ = p.postToPrimary(ctx, "/sessions/put", putSessionsRequest{Zones: p.Balancer.SessionsUsedSince(unsent)}, &struct{}{})
			p.setReplicaRole(roleConnectedReplica)
		}
		unsent = time.Now().Add(-primaryResponseTimeout)
		silence.Reset(primaryResponseTimeout)
		p.mu.Lock()
		response := updateAck{Standby: p.mayBePromotedOnRollback, ReportsUsage: true}
		p.mu.Unlock()
		now := time.Now()
		response.Usage = p.usageSince(usageSentAt.Add(-heartbeatInterval)) // a request reads the clock shortly before it ends
		usageSentAt = now
		if err := out.Encode(response); err != nil {
			return err
		}
	}
}

func (p *Replicator) roleChangeTime() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.roleChangedAt
}
