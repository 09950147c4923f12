package replica

import (
	"context"
	"encoding/gob"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/errorlog"
)

// update and ack alternate on the stream between the primary and a replica, encoded by gob. The field names are part of the format.
type (
	update struct {
		State    *consensus.Delta // nil if unchanged
		Balancer lb.Update
	}
	ack struct {
		Standby bool // the replica needs all sessions, in case of a rollback
	}
)

// follower is a replica as the primary sees it. Process.mu guards it.
type follower struct {
	conn    net.Conn // nil if expected but not connected yet
	wake    chan struct{}
	acked   uint64 // the Process.sequence that it has applied
	lagging bool
	purges  []lb.Purge // not sent yet
}

// Serve starts accepting replicas. Writes wait for the process with the ID expected, if not 0, even before it has connected.
func (p *Process) Serve(expected int) {
	if p.queue == nil {
		return
	}
	if expected != 0 {
		p.mu.Lock()
		p.followers[expected] = &follower{}
		p.mu.Unlock()
	}
	l, done := p.queue.Listen(), make(chan struct{})
	go func() {
		defer close(done)
		_ = p.server.Serve(l) // ends with l
	}()
	p.stop = func() {
		_ = l.Close() // only sets a deadline
		<-done
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, f := range p.followers {
			if f.conn != nil {
				_ = f.conn.Close() // the replica connects to the next primary
			}
		}
		clear(p.followers)
	}
}

// Replicas returns the process IDs of the connected replicas.
func (p *Process) Replicas() (pids []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pid, f := range p.followers {
		if f.conn != nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Sync returns when the replicas have applied all changes made before the call, or after ackTimeout.
func (p *Process) Sync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sequence++
	sequence, deadline := p.sequence, time.Now().Add(ackTimeout)
	for _, f := range p.followers {
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
	for inTime := true; ; inTime = p.wait(context.Background(), deadline) {
		pending := false
		for pid, f := range p.followers {
			switch {
			case f.lagging || f.acked >= sequence:
			case inTime:
				pending = true
			default:
				f.lagging = true
				p.Log.Logf(errorlog.Warn, 0, "old process %d has not applied a change within %s; its clients may be routed by outdated state", pid, ackTimeout)
			}
		}
		if !pending {
			return
		}
	}
}

// serveFollower streams updates to a replica until either process changes its role or exits.
func (p *Process) serveFollower(w http.ResponseWriter, r *http.Request) {
	pid, _ := strconv.Atoi(r.URL.Query().Get("pid")) // 0 if it is missing
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	f := &follower{conn: conn, wake: make(chan struct{}, 1)}
	p.mu.Lock()
	if p.role != primary {
		p.mu.Unlock()
		return
	}
	if expected := p.followers[pid]; expected != nil {
		f.purges = expected.purges
	}
	p.followers[pid] = f
	p.mu.Unlock()
	_ = p.stream(f) // the replica has exited, or reconnects
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.followers[pid] == f {
		delete(p.followers, pid)
		p.notify()
	}
}

func (p *Process) stream(f *follower) error {
	out, in := gob.NewEncoder(f.conn), gob.NewDecoder(f.conn)
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	var cursor lb.Cursor
	var response ack
	sent, sessionsSent := &consensus.State{}, time.Now().Add(-handoverTimeout)
	for {
		var u update
		p.mu.Lock()
		sequence := p.sequence
		u.Balancer.Purges, f.purges = f.purges, nil
		p.mu.Unlock()
		if state := p.State(); state != sent {
			var err error
			if u.State, err = state.Delta(sent); err != nil {
				return err
			}
			sent = state
		}
		u.Balancer.Keyvals = p.Balancer.KeyvalChanges(&cursor)
		u.Balancer.Verdicts = p.Balancer.HealthChanges(&cursor)
		if response.Standby {
			now := time.Now()
			u.Balancer.Sessions = p.Balancer.SessionsSince(sessionsSent)
			sessionsSent = now.Add(-heartbeat) // a request takes its time stamp before it writes the table
		}
		if err := out.Encode(&u); err != nil {
			return err
		}
		response = ack{} // gob leaves out false
		if err := in.Decode(&response); err != nil {
			return err
		}
		p.mu.Lock()
		f.acked, f.lagging = sequence, f.lagging && sequence < p.sequence
		p.notify()
		p.mu.Unlock()
		select {
		case <-f.wake:
		case <-tick.C:
		}
	}
}
