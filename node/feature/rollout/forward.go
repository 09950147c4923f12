package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// A rollback must work on whichever node the operator has logged in to. A node that does not follow the Raft log can neither plan
// it nor see its progress, so it forwards both to a node that does.

// ForwardRPC is the RPC method that starts a rollback, or awaits a rollout, for another node.
const ForwardRPC = "config-forward"

// COMPAT(0.3.0): 0.3.0 calls conditionalForwardRPC instead of ForwardRPC for a rollback with IfVersion.
const conditionalForwardRPC = "config-forward-if-version"

const forwardTimeout = admin.QuorumTimeout + writeTimeout + time.Second

// forwardRequest is the request of ForwardRPC. Without Rollback, it waits for the rollout ID to leave the phase After.
type forwardRequest struct {
	ID       string           `json:"id"`
	After    Phase            `json:"after,omitempty"`
	Rollback *RollbackRequest `json:"rollback,omitempty"`
	Actor    string           `json:"actor,omitempty"`
	Reason   string           `json:"reason,omitempty"`
}

// forwardResponse is the response of ForwardRPC.
type forwardResponse struct {
	Result Result       `json:"result"`
	Error  *admin.Error `json:"error,omitempty"`
}

// HandleForwardRPC serves ForwardRPC.
func (s *Service) HandleForwardRPC(ctx context.Context, body string) (any, error) {
	var req forwardRequest
	err := json.Unmarshal([]byte(body), &req)
	if err == nil {
		err = admin.CheckRequestID(req.ID)
	}
	if err != nil {
		return nil, err
	}
	var response forwardResponse
	if req.Rollback != nil {
		response.Result, err = s.Rollback(ctx, admin.WriteOptions{RequestID: req.ID, Actor: req.Actor, Reason: req.Reason}, *req.Rollback)
		response.Result.Diff.Files = response.Result.Diff.Files[:0] // the diff may exceed the size of a message
	} else {
		response.Result.Rollout = new(Rollout)
		*response.Result.Rollout, err = s.AwaitRollout(ctx, req.ID, req.After)
	}
	if err != nil {
		response.Error = admin.AsError(err)
	}
	return response, nil
}

// errNotForwarded means that no other node has received a request.
var errNotForwarded = errors.New("the request was not forwarded")

// forward sends req to another node that follows the Raft log.
func (s *Service) forward(ctx context.Context, req forwardRequest) (Result, error) {
	body, _ := json.Marshal(req) // cannot fail for strings and numbers
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	for _, n := range s.collectNodeReports(ctx, 0) {
		if n.id == s.Cluster.SelfID() || !n.hasReported() || !n.capabilities.Has(needsToTakePart) {
			continue
		}
		var response forwardResponse
		switch err := s.Cluster.Call(ctx, n.id, ForwardRPC, string(body), &response); {
		case err != nil:
			return Result{}, errOutcomeUnknown(req.ID)
		case response.Error != nil:
			return Result{}, response.Error
		default:
			return response.Result, nil
		}
	}
	return Result{}, errNotForwarded
}

// rollbackOrForward is Rollback on a node that may not follow the Raft log.
func (s *Service) rollbackOrForward(ctx context.Context, w admin.WriteOptions, req RollbackRequest) (Result, error) {
	if s.checkFollowsLog() == nil {
		return s.Rollback(ctx, w, req)
	}
	result, err := s.forward(ctx, forwardRequest{
		ID:       w.RequestID,
		Rollback: &req,
		Actor:    w.Actor + " (forwarded by " + s.Cluster.SelfName() + ")",
		Reason:   w.Reason,
	})
	if errors.Is(err, errNotForwarded) {
		return s.Rollback(ctx, w, req)
	}
	if r := result.Rollout; r != nil && r.Rollback {
		if diff, diffErr := s.Diff(r.Previous, r.Version); diffErr == nil { // this node may lack the versions
			result.Diff = diff
		}
	}
	return result, err
}

// awaitOrForward is AwaitRollout on a node that may not follow the Raft log.
func (s *Service) awaitOrForward(ctx context.Context, id string, known Phase) (Rollout, error) {
	// A node whose disk has just failed misses the rollout that it has started before it counts as impaired.
	if c, err := readCatalog(s.Store); err == nil && c.rollout(id) != nil && s.checkFollowsLog() == nil {
		return s.AwaitRollout(ctx, id, known)
	}
	result, err := s.forward(ctx, forwardRequest{ID: id, After: known})
	if err != nil || result.Rollout == nil {
		return s.AwaitRollout(ctx, id, known)
	}
	return *result.Rollout, nil
}
