package replica

import (
	"fmt"
	"maps"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/idle"
)

// usageReport lists the upstream servers that a replica uses, or has used since its previous report.
type usageReport map[config.UpstreamKey]idle.Uses

// usageSince returns this process's report for the time since t.
func (p *Replicator) usageSince(t time.Time) usageReport {
	report := usageReport{}
	for _, u := range p.Balancer.UpstreamConfigs() {
		uses := p.Balancer.ServerUses(u.Key())
		maxAge := time.Since(t)
		maps.DeleteFunc(uses, func(_ string, use idle.Use) bool { return use.Age > maxAge })
		if len(uses) > 0 {
			report[u.Key()] = uses
		}
	}
	return report
}

// SetOldProcess names the process that this one replaces, whose use of the servers is unknown until it connects. pid is 0 once it has
// exited.
func (p *Replicator) SetOldProcess(pid int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.oldProcessPID = pid
	p.usageKnownSince = time.Now()
}

// OldProcessUses returns the requests that the old processes have in flight, by upstream, once they have applied all changes. The
// balancer has the times of their earlier requests. The status says for how long the node's use of its servers is known.
func (p *Replicator) OldProcessUses() (map[config.UpstreamKey]idle.Uses, idle.Status) {
	p.WaitForReplicas()
	p.mu.Lock()
	defer p.mu.Unlock()
	status := idle.Status{IdleMS: time.Since(p.usageKnownSince).Milliseconds()}
	if p.role != rolePrimary {
		status.Unknown = append(status.Unknown, "is being upgraded")
	}
	if f := p.replicas[p.oldProcessPID]; p.oldProcessPID != 0 && (f == nil || f.conn == nil) {
		status.Unknown = append(status.Unknown, fmt.Sprintf("has an old process (%d) that does not respond", p.oldProcessPID))
	}
	inFlight := usageReport{}
	for pid, f := range p.replicas {
		if f.conn != nil && f.lagging {
			status.Unknown = append(status.Unknown, fmt.Sprintf("has an old process (%d) that does not respond", pid))
		}
		inFlight.addInFlight(f.lastAck.Usage)
	}
	return inFlight, status
}

func (r usageReport) addInFlight(other usageReport) {
	for key, uses := range other {
		if r[key] == nil {
			r[key] = idle.Uses{}
		}
		for addr, use := range uses {
			if use.InFlight > 0 {
				r[key].Add(addr, use)
			}
		}
	}
}
