package rollout

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/node/admin"
)

// A rollout continues after the response to its request, and a new version is numbered only then. The request's entry in the audit
// log therefore stays open until ActionResult finds the rollout ended.

func describeApply(a *admin.Action, _ admin.Params, body ApplyRequest) { a.DryRun = body.DryRun }

func describeRollback(a *admin.Action, _ admin.Params, body RollbackRequest) {
	a.Target = versionTarget(body.Version)
}

func versionTarget(number int) string {
	if number == 0 {
		return ""
	}
	return fmt.Sprint("version ", number)
}

// auditResult completes the audited action of a request that may have started a rollout, and returns result and err.
func auditResult(r *admin.Request, result Result, err error) (Result, error) {
	r.OutcomePending = result.Rollout != nil
	if err == nil && result.Rollout == nil {
		r.Target = versionTarget(result.Diff.From)
		r.Details = "no change"
	}
	return result, err
}

// ActionResult implements admin.OutcomeSource.
func (s *Service) ActionResult(name, requestID string) (result admin.ActionResult, ended bool) {
	if !strings.HasPrefix(name, "config.") && name != SetSecretEndpoint.Action {
		return result, false
	}
	c, err := readCatalog(s.Store)
	if err != nil {
		return result, false
	}
	r := c.rollout(requestID)
	if r == nil || !r.Phase.IsFinal() {
		return result, false
	}
	result.Target = versionTarget(r.Version)
	switch {
	case r.AbortID != "" && r.ID != requestID:
		result.Target = versionTarget(r.Previous)
		result.Details = "aborted the rollout by " + r.Actor
	case r.Phase == RolledBack:
		result.Failure = "rolled back: " + r.Failure
	case r.Phase == FailedBeforeActivation:
		result.Failure = "not activated: " + r.Failure
	case r.Previous != 0:
		result.Details = "replaces " + versionTarget(r.Previous)
	}
	if name == SetSecretEndpoint.Action {
		result.Details = result.Target
		result.Target = r.Secret
	}
	return result, true
}

// auditAutomaticRollback records that the leader has decided to undo a rollout.
func (s *Service) auditAutomaticRollback(r *storedRollout) {
	if s.Audit == nil {
		return
	}
	s.Audit(admin.Action{
		Caller:  admin.AutomaticCaller(),
		Name:    RollbackEndpoint.Action,
		Target:  versionTarget(r.Previous),
		Details: "replaces " + versionTarget(r.Version),
		Reason:  r.Failure,
	})
}
