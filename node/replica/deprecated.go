package replica

import (
	"context"
	"encoding/json"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// ForwardAuditRecord passes a record of the audit log to the primary, and reports whether this process is a replica.
//
// Deprecated: Use NotifyPrimary.
func (p *Replicator) ForwardAuditRecord(record json.RawMessage) bool {
	return p.NotifyPrimary("/audit", record, 500*time.Millisecond)
}

// ForwardLoginRequest passes an operation on OpenID Connect sessions to the primary.
//
// Deprecated: Use CallPrimary.
func (p *Replicator) ForwardLoginRequest(ctx context.Context, body []byte) ([]byte, error) {
	var response json.RawMessage
	err := p.CallPrimary(ctx, "/logins", json.RawMessage(body), &response)
	return response, err
}

// handleDeprecatedOptions serves the OnReplica options. The patterns have no method, so those of Handle take precedence.
func (p *Replicator) handleDeprecatedOptions() {
	login := admin.NewReplicaCall("/logins", func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
		return p.OnReplicaLoginRequest(ctx, body)
	})
	p.mux.HandleFunc(login.Path, p.callHandler(login))
	p.mux.HandleFunc("/audit", jsonHandler(p, p.addAuditRecord))
	p.mux.HandleFunc("/purge", jsonHandler(p, p.applyReplicaPurge))
}

func (p *Replicator) addAuditRecord(record json.RawMessage) struct{} {
	if p.OnReplicaAuditRecord != nil {
		p.OnReplicaAuditRecord(record)
	}
	return struct{}{}
}

// applyReplicaPurge applies, in the primary, a cache purge that a replica received from a client.
func (p *Replicator) applyReplicaPurge(purge lb.Purge) (found bool) {
	found, _ = p.ApplyPurge(purge) // ignore the error, which the cache has logged
	if purge.Explicit && p.OnReplicaPurge != nil {
		p.OnReplicaPurge(purge.Zone, purge.Key)
	}
	return found
}
