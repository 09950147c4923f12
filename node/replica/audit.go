package replica

import (
	"context"
	"encoding/json"
	"time"
)

// auditForwardTimeout is how long a command's response waits for its record to reach the primary. It is shorter than the time that a
// stopping process gives the command.
const auditForwardTimeout = 500 * time.Millisecond

// ForwardAuditRecord passes a record of the audit log to the primary, and reports whether this process is a replica. An old process
// still ends the commands that it has begun, among them the upgrade itself.
func (p *Replicator) ForwardAuditRecord(record json.RawMessage) bool {
	if p.currentRole(context.Background(), false) == rolePrimary {
		return false
	}
	done := make(chan struct{})
	go p.Tasks.Do("audit log", func() {
		defer close(done)
		p.callPrimary("/audit", record, &struct{}{}, true)
	})
	select {
	case <-done:
	case <-time.After(auditForwardTimeout):
	}
	return true
}

func (p *Replicator) addAuditRecord(record json.RawMessage) struct{} {
	if p.OnReplicaAuditRecord != nil {
		p.OnReplicaAuditRecord(record)
	}
	return struct{}{}
}
