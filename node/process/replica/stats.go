package replica

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/weir-lb/weir/lb"
)

// statsReportInterval is how often a replica (an old process still serving after an upgrade) sends its request statistics to
// the primary process.
const statsReportInterval = 500 * time.Millisecond

// statsRequest carries a replica's request statistics to the primary process. It is resent unchanged until a primary
// acknowledges it.
type statsRequest struct {
	Sender   string         `json:"sender"`   // random ID of the sending process
	Sequence uint64         `json:"sequence"` // lets the primary ignore a retransmitted report
	Standby  bool           `json:"standby"`  // the sender would become the primary process again if the upgrade were rolled back
	Update   lb.StatsUpdate `json:"update"`
}

// reportStats calls sendStats periodically until ctx is done.
func (p *Replicator) reportStats(ctx context.Context) {
	tick := time.NewTicker(statsReportInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			// Send statistics only once connected to the new primary process, which may not have received this
			// process's state before that.
			if p.currentRole(ctx, false) == roleConnectedReplica {
				_ = p.sendStats(ctx) // on error, the statistics are sent again at the next tick
			}
		}
	}
}

// sendStats sends the primary the statistics that it does not have yet. It must not be called concurrently.
func (p *Replicator) sendStats(ctx context.Context) error {
	if err := p.sendPendingStats(ctx); err != nil {
		return err
	}
	p.unackedStats.Sequence++
	p.unackedStats.Update = p.Balancer.ExportStats(false)
	return p.sendPendingStats(ctx)
}

// sendPendingStats sends p.unackedStats unless a primary has acknowledged it.
func (p *Replicator) sendPendingStats(ctx context.Context) error {
	if p.unackedStats.Update.IsEmpty() {
		return nil
	}
	p.mu.Lock()
	p.unackedStats.Standby = p.mayBePromotedOnRollback
	p.mu.Unlock()
	err := p.postToPrimary(ctx, "/stats", &p.unackedStats, &struct{}{})
	if err == nil {
		p.unackedStats.Update = lb.StatsUpdate{}
	}
	return err
}

// sendFinalStats sends the remaining request statistics of a replica that is about to exit. If the primary process is
// changing, it waits for the next one.
func (p *Replicator) sendFinalStats() {
	ctx, cancel := context.WithTimeout(context.Background(), primaryResponseTimeout)
	defer cancel()
	if r := p.currentRole(ctx, false); r == rolePrimary || r == roleOrphanedReplica {
		return
	}
	p.EndRollbackStandby() // stop accepting replica connections, so that sendStats fails at once if no other process is left
	for range 2 {          // try twice: the first call may reach a process that is no longer the primary
		p.keepaliveTransport.CloseIdleConnections()
		if p.sendStats(ctx) == nil {
			return
		}
	}
}

// serveStats imports a replica's statistics. It acknowledges them even if this process stops being the primary
// meanwhile, because it then forwards them itself, and a retry by the replica would count them twice.
func (p *Replicator) serveStats(w http.ResponseWriter, r *http.Request) {
	var request statsRequest
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	p.mu.Lock()
	isPrimary := p.role == rolePrimary
	isNew := request.Sequence > p.lastStatsSeqBySender[request.Sender]
	if isPrimary && isNew {
		p.lastStatsSeqBySender[request.Sender] = request.Sequence
	}
	p.mu.Unlock()
	if !isPrimary {
		panic(http.ErrAbortHandler)
	}
	if isNew {
		p.Balancer.ImportStats(request.Update, request.Standby)
	}
	_, _ = w.Write([]byte("{}")) // an error means that the replica has timed out or exited
}
