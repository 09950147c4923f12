package replica

import (
	"context"
	"encoding/gob"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

// replicationUpdate and updateAck alternate on the stream between the primary and a replica, encoded by gob. The field
// names are part of the format.
type (
	replicationUpdate struct {
		State    *state.StateDelta // change of the cluster state; nil if none
		Balancer lb.ReplicaUpdate
	}
	updateAck struct {
		Standby bool // set if rolling back the upgrade would make this process the primary again, so it needs all sticky sessions

		// COMPAT(0.3.0): without ReportsUsage, a primary of 0.3.0 counts no server as idle.
		ReportsUsage bool
		Usage        usageReport
	}
)

// replicaConn is the primary's connection to one replica. Replicator.mu guards it.
type replicaConn struct {
	conn          net.Conn // nil if the replica is expected but has not connected yet
	wake          chan struct{}
	ackedSequence uint64 // the last Replicator.syncSequence that the replica has applied
	lagging       bool
	lastAck       updateAck
	pendingPurges []lb.Purge // cache purges not yet sent to the replica
}

// ServeReplicas starts accepting connections from replicas, the old processes still serving after an upgrade. If
// expected is not 0, writes wait for the replica with that PID even before it has connected.
func (p *Replicator) ServeReplicas(expected int) {
	if p.connQueue == nil {
		return
	}
	if expected != 0 {
		p.mu.Lock()
		p.replicas[expected] = &replicaConn{}
		p.mu.Unlock()
	}
	l := p.connQueue.Listen()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer p.Tasks.Recover("replication to old processes")
		_ = p.replicationServer.Serve(l) // Serve returns when l is closed
	}()
	p.stopReplication = func() {
		_ = l.Close() // this listener's Close only sets a deadline to unblock Accept
		<-done
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, f := range p.replicas {
			if f.conn != nil {
				_ = f.conn.Close() // the replica will reconnect to the next primary process
			}
		}
		clear(p.replicas)
	}
}

// ReplicaPIDs returns the process IDs of the connected replicas.
func (p *Replicator) ReplicaPIDs() (pids []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pid, f := range p.replicas {
		if f.conn != nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// WaitForReplicas blocks until the old processes still serving after an upgrade have applied all changes made before
// the call, or for at most replicaAckTimeout.
func (p *Replicator) WaitForReplicas() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncSequence++
	sequence := p.syncSequence
	deadline := time.Now().Add(replicaAckTimeout)
	for _, f := range p.replicas {
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
	for inTime := true; ; inTime = p.waitForChange(context.Background(), deadline) {
		pending := false
		for pid, f := range p.replicas {
			switch {
			case f.lagging || f.ackedSequence >= sequence:
			case inTime:
				pending = true
			default:
				f.lagging = true
				p.Log.Logf(errorlog.Warn, 0, "old process %d has not applied a change within %s; "+
					"its clients may be routed by outdated state", pid, replicaAckTimeout)
			}
		}
		if !pending {
			return
		}
	}
}

// serveUpdateStream streams updates to a replica until either process changes its role or exits.
func (p *Replicator) serveUpdateStream(w http.ResponseWriter, r *http.Request) {
	pid, _ := strconv.Atoi(r.URL.Query().Get("pid")) // 0 if the parameter is missing
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	f := &replicaConn{conn: conn, wake: make(chan struct{}, 1)}
	p.mu.Lock()
	if p.role != rolePrimary {
		p.mu.Unlock()
		return
	}
	if expected := p.replicas[pid]; expected != nil {
		f.pendingPurges = expected.pendingPurges
	}
	p.replicas[pid] = f
	p.mu.Unlock()
	_ = p.streamUpdates(f) // an error means that the replica has exited or will reconnect
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.replicas[pid] == f {
		delete(p.replicas, pid)
		p.usageKnownSince = time.Now()
		p.wakeWaiters()
	}
}

func (p *Replicator) streamUpdates(f *replicaConn) error {
	out := gob.NewEncoder(f.conn)
	in := gob.NewDecoder(f.conn)
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	var cursor lb.ReplicaCursor
	var response updateAck
	sent := &state.State{}
	sessionsSent := time.Now().Add(-nextPrimaryWaitTimeout)
	for {
		var u replicationUpdate
		p.mu.Lock()
		sequence := p.syncSequence
		u.Balancer.Purges = f.pendingPurges
		f.pendingPurges = nil
		p.mu.Unlock()
		if state := p.State(); state != sent {
			var err error
			u.State, err = state.DeltaFrom(sent)
			if err != nil {
				return err
			}
			sent = state
		}
		u.Balancer.Keyvals = p.Balancer.KeyvalChanges(&cursor)
		u.Balancer.Verdicts = p.Balancer.HealthChanges(&cursor)
		if response.Standby {
			now := time.Now()
			u.Balancer.Sessions = p.Balancer.SessionsUsedSince(sessionsSent)
			// Start the next update one heartbeat earlier, so as not to miss a sticky session that is being stored right now.
			sessionsSent = now.Add(-heartbeatInterval)
		}
		if err := out.Encode(&u); err != nil {
			return err
		}
		response = updateAck{} // reset before decoding, because gob omits false fields
		if err := in.Decode(&response); err != nil {
			return err
		}
		for key, uses := range response.Usage {
			p.Balancer.RecordServerUses(key, uses)
		}
		p.mu.Lock()
		f.lastAck = response
		f.ackedSequence = sequence
		f.lagging = f.lagging && sequence < p.syncSequence
		p.wakeWaiters()
		p.mu.Unlock()
		select {
		case <-f.wake:
		case <-tick.C:
		}
	}
}
