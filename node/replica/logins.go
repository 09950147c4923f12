package replica

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
)

// IsReplica reports whether another process holds this node's cluster state.
func (p *Replicator) IsReplica() bool {
	return p.currentRole(context.Background(), false) != rolePrimary
}

// ForwardLoginRequest passes an operation on OpenID Connect sessions to the primary. The caller retries if there is none just now.
func (p *Replicator) ForwardLoginRequest(ctx context.Context, body []byte) ([]byte, error) {
	if p.currentRole(ctx, false) != roleConnectedReplica {
		return nil, errors.New("this old process of an upgrade is not connected to the new one")
	}
	var response json.RawMessage
	err := p.postToPrimary(ctx, "/logins", json.RawMessage(body), &response)
	return response, err
}

func (p *Replicator) serveLoginRequest(body json.RawMessage) json.RawMessage {
	response, err := p.OnReplicaLoginRequest(context.Background(), body)
	if err != nil {
		panic(http.ErrAbortHandler) // the request is malformed
	}
	return response
}
