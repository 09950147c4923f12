package replica

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/line"
)

// redialInterval is the pause between two connections to a primary.
const redialInterval = 10 * time.Millisecond

// Follow starts applying the updates of whichever process is the primary. Call it after Demote, once nothing else in
// this process applies cluster state.
func (p *Process) Follow() {
	if p.currentRole(context.Background(), false) == orphaned {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	p.stop = func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			err := p.followPrimary(ctx)
			if errors.Is(err, line.ErrNoListener) {
				p.setReplicaRole(orphaned)
				return
			}
			p.setReplicaRole(detached)
			time.Sleep(redialInterval)
		}
	}()
}

// setReplicaRole changes the role unless this process has been promoted.
func (p *Process) setReplicaRole(r role) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.role == attached || p.role == detached {
		p.setRole(r)
	}
}

// followPrimary applies the updates of one primary.
func (p *Process) followPrimary(ctx context.Context) error {
	// A new session waits only a limited time for a primary. Those that timed out exist only in this process.
	unsent := p.roleSince().Add(-primaryTimeout)
	conn, err := p.queue.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // interrupts the read
	if _, err := fmt.Fprintf(conn, "GET /follow?pid=%d HTTP/1.1\r\nHost: primary\r\n\r\n", os.Getpid()); err != nil {
		return err
	}
	out, in := gob.NewEncoder(conn), gob.NewDecoder(conn)
	silence := time.AfterFunc(primaryTimeout, func() { p.setReplicaRole(detached) })
	defer silence.Stop()
	state := &consensus.State{}
	for {
		var u update
		if err := in.Decode(&u); err != nil {
			return err
		}
		silence.Stop()
		if u.State != nil && state != nil {
			if state, err = state.Patch(u.State); err == nil {
				p.Apply(state)
			} else {
				p.Log.Logf(errorlog.Alert, 0, "cannot read the cluster state of the new process, routing the remaining clients by the last known state: %v", err)
			}
		}
		p.Balancer.ApplyUpdate(&u.Balancer)
		if p.currentRole(ctx, false) == detached {
			p.sessions.CloseIdleConnections()                                                           // they may lead to the previous primary
			_ = p.call(ctx, "/sessions/put", putRequest{p.Balancer.SessionsSince(unsent)}, &struct{}{}) // on error, the next primary gets them
			p.setReplicaRole(attached)
		}
		unsent = time.Now().Add(-primaryTimeout)
		silence.Reset(primaryTimeout)
		p.mu.Lock()
		response := ack{Standby: p.standby}
		p.mu.Unlock()
		if err := out.Encode(response); err != nil {
			return err
		}
	}
}

func (p *Process) roleSince() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.since
}
