package logins

import (
	"context"
	"encoding/json"

	"github.com/weir-lb/weir/node/admin"
)

// forwardPath is the call by which an old process passes a request to the primary.
const forwardPath = "/logins"

// NewPrimary returns the Primary of a node.
func NewPrimary(p admin.Primary) Primary { return nodePrimary{p} }

type nodePrimary struct{ admin.Primary }

func (p nodePrimary) ForwardLoginRequest(ctx context.Context, body []byte) ([]byte, error) {
	var response json.RawMessage
	err := p.CallPrimary(ctx, forwardPath, json.RawMessage(body), &response)
	return response, err
}

// ReplicaCalls implements admin.ReplicaServer.
func (s *Service) ReplicaCalls() []admin.ReplicaCall {
	serve := func(ctx context.Context, body json.RawMessage) (json.RawMessage, error) {
		return s.HandleReplicaRequest(ctx, body)
	}
	return []admin.ReplicaCall{admin.NewReplicaCall(forwardPath, serve)}
}
