package jointokens

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/setup"
)

// maxRecordedHandshakeFailures limits the audit entries that unauthenticated clients cause on a node in ten minutes.
const maxRecordedHandshakeFailures = 20

// maxNodeNameBytes is the limit of the node directive.
const maxNodeNameBytes = 63

// redeemAction returns the audit entry for the use of a token, or its refusal.
func redeemAction(from netip.Addr) admin.Action {
	return admin.Action{Caller: admin.Caller{Source: admin.SourceCLI, Address: from.String()}, Name: "join_token.redeem", Role: admin.RoleAdmin}
}

// TokenHash implements transport.JoinHandler.
func (svc *Service) TokenHash(id string) []byte {
	if r := svc.registry.lookUp(id); r != nil {
		return r.Hash
	}
	return nil
}

// JoinHandshakeFailed implements transport.JoinHandler. It records nothing while the cluster has no tokens.
func (svc *Service) JoinHandshakeFailed(id string, from netip.Addr, err error) {
	if !svc.registry.remembersAny() {
		return
	}
	if _, ok := svc.handshakeFailures.Allow("", maxRecordedHandshakeFailures); !ok {
		return
	}
	if svc.registry.lookUp(id) != nil {
		err = fmt.Errorf("join token %s: %w", id, err)
	}
	action := redeemAction(from)
	action.Err = admin.Errorf(admin.Unauthorized, "%v", err)
	svc.env.Audit(action)
}

// ServeJoin implements transport.JoinHandler.
func (svc *Service) ServeJoin(ctx context.Context, id string, from netip.Addr, body []byte) []byte {
	action := redeemAction(from)
	if r := svc.registry.lookUp(id); r != nil {
		action.Caller.Name = fmt.Sprintf("%s (join token %s)", r.CreatedBy, id)
	}
	var response setup.JoinResponse
	request, err := decodeRequest(body)
	if err == nil {
		action.Target = request.Node
		response, err = svc.respond(ctx, id, from, request)
		err = svc.writer.RaftError(ctx, err, "the join token was not accepted")
	}
	if err != nil || request.Redeem {
		action.Err = err
		svc.env.Audit(action)
	}
	switch code := admin.CodeOf(err); {
	case code == admin.Unauthorized:
		response = setup.JoinResponse{Refusal: err.Error()}
	case err != nil:
		response = setup.JoinResponse{Unavailable: err.Error(), NoQuorum: code == admin.NoQuorum || code == admin.OutcomeUnknown}
	}
	text, _ := json.Marshal(response) // cannot fail: it has only strings, bytes and bools
	return text
}

// decodeRequest reports a malformed request as a refusal, because it may come from the holder of a token that is no longer valid.
func decodeRequest(body []byte) (request setup.JoinRequest, err error) {
	err = json.Unmarshal(body, &request)
	if err == nil {
		err = admin.ValidatePrintable("node", request.Node, maxNodeNameBytes)
	}
	isComplete := request.Node != "" && (!request.Redeem || request.Claim != "")
	if err != nil || !isComplete {
		return setup.JoinRequest{}, admin.Errorf(admin.Unauthorized, "invalid join request")
	}
	return request, nil
}

// respond checks the token, and uses it if the request says so.
func (svc *Service) respond(ctx context.Context, id string, from netip.Addr, request setup.JoinRequest) (setup.JoinResponse, error) {
	c := svc.cluster
	// A token never becomes valid again, so this node's copy suffices to refuse it.
	err := svc.check(id, request)
	if err == nil {
		err = svc.writer.Sync(ctx)
	}
	secret := c.ActiveSecret() // read before the check, so that it cannot be newer than the token
	if err == nil {
		err = svc.check(id, request)
	}
	if err != nil {
		return setup.JoinResponse{}, err
	}
	if request.Redeem {
		if err := svc.registry.redeem(ctx, id, request.Claim, request.Node, from.String()); err != nil {
			return setup.JoinResponse{}, err
		}
		return setup.JoinResponse{Secret: secret.Bytes()}, nil
	}
	node, known := c.State().Node(state.NodeID(request.NodeID))
	return setup.JoinResponse{
		ClusterID:   c.State().Cluster().ID,
		IsMember:    known && !node.Removed,
		Removed:     node.Removed,
		NodeNames:   c.MemberNames(),
		SharedBlock: c.SharedConfigBlock(),
	}, nil
}

func (svc *Service) check(id string, request setup.JoinRequest) error {
	claim := request.Claim
	if node, _ := svc.cluster.State().Node(state.NodeID(request.NodeID)); node.Removed {
		claim = "" // its join was completed, so this is no repetition
	}
	return svc.registry.lookUp(id).check(svc.generation(), claim)
}
