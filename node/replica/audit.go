package replica

import "encoding/json"

// ForwardAuditRecord passes a record of the audit log to the primary, and reports whether this process is a replica. An old process
// still ends the commands that it has begun, among them the upgrade itself.
func (p *Replicator) ForwardAuditRecord(record json.RawMessage) bool {
	return p.callPrimary("/audit", record, &struct{}{}, true) != rolePrimary
}

func (p *Replicator) addAuditRecord(record json.RawMessage) struct{} {
	if p.OnReplicaAuditRecord != nil {
		p.OnReplicaAuditRecord(record)
	}
	return struct{}{}
}
