package lifecycle

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/jsonrename"
)

// The CLI drives a rolling upgrade through one node, which forwards the commands to the others. No binary is
// transferred: a command names a file on the target node.

// rpcProcessStatus takes forwardedUpgrade or null, and returns processResponse.
const rpcProcessStatus = "process"

// forwardedUpgrade is an UpgradeRequest with its entry in the audit log, which the target node completes.
type forwardedUpgrade struct {
	UpgradeRequest
	Audit auditedUpgrade `json:"audit"`
}

// auditedUpgrade holds the fields of an admin.Action that differ between upgrades.
type auditedUpgrade struct {
	Person    string     `json:"person"`
	Role      admin.Role `json:"role"`
	Source    string     `json:"source"`
	Reason    string     `json:"reason"`
	RequestID string     `json:"request_id"`
	Time      time.Time  `json:"time"`
	Node      string     `json:"node"`
}

type processResponse struct {
	ProcessStatus
	// COMPAT(0.3.0): Unless this is set, it does not leave the outcome of an upgrade in the audit log to this node.
	Audits bool `json:"audits,omitempty"`
}

func (svc *Service) describeNodeUpgrade(a *admin.Action, p admin.Params, body UpgradeRequest) {
	if n, err := svc.env.FindNode(p["node"]); err == nil {
		a.Target = n.DisplayName()
	}
	a.Details = body.Binary
	a.DryRun = body.Check
}

func (svc *Service) handleNodeUpgrade(r *admin.Request, body UpgradeRequest) (ProcessStatus, error) {
	body.Actor = r.Actor
	a := r.AnnounceAction()
	audit := auditedUpgrade{
		Person:    a.Caller.Name,
		Role:      a.Caller.Role,
		Source:    a.Caller.Source,
		Reason:    a.Reason,
		RequestID: a.RequestID,
		Time:      a.Time,
		Node:      svc.env.SelfName(),
	}
	response, err := svc.nodeProcess(r.Context(), r.Params["node"], &forwardedUpgrade{UpgradeRequest: body, Audit: audit})
	r.OutcomePending = true
	return response.ProcessStatus, err
}

// action returns the upgrade of the named node for the audit log.
func (u *forwardedUpgrade) action(node string) admin.Action {
	audit := u.Audit
	return admin.Action{
		Caller:    admin.Caller{Name: audit.Person, Role: audit.Role, Source: audit.Source},
		Name:      UpgradeNodeEndpoint.Action,
		Role:      UpgradeNodeEndpoint.Role,
		Target:    node,
		Details:   u.Binary,
		Reason:    audit.Reason,
		RequestID: audit.RequestID,
		Time:      audit.Time,
		Node:      audit.Node,
	}
}

// localProcessStatus starts or checks the requested upgrade, if any, and returns the status of this process.
func (svc *Service) localProcessStatus(upgrade *forwardedUpgrade) (ProcessStatus, error) {
	var err error
	if upgrade != nil { // validate the binary before locking processMu: its configuration test can be slow
		err = svc.process.CheckUpgrade(upgrade.Binary, upgrade.Check)
	}
	svc.processMu.Lock()
	defer svc.processMu.Unlock()
	switch {
	case upgrade == nil:
	case svc.processStatus.Upgrading:
		return svc.processStatus, admin.Errorf(admin.Conflict, "a binary upgrade is already in progress")
	case err != nil:
		return svc.processStatus, admin.Errorf(admin.BadParameter, "%v", err)
	case !upgrade.Check:
		svc.processStatus.Upgrading = true
		svc.processStatus.UpgradeError = ""
		go svc.runUpgrade(upgrade) // in a goroutine, because a successful upgrade blocks until this process exits
	}
	return svc.processStatus, nil
}

func (svc *Service) runUpgrade(upgrade *forwardedUpgrade) {
	err := svc.env.Tasks.Run("upgrade", func() error {
		_, err := svc.process.Upgrade(upgrade.Actor, upgrade.UpgradeOptions, upgrade.action(svc.env.SelfName()))
		return err
	})
	svc.processMu.Lock()
	defer svc.processMu.Unlock()
	svc.processStatus.Upgrading = false
	if err != nil {
		svc.processStatus.UpgradeError = err.Error()
	}
}

// nodeProcess describes the process of the node with the given name or ID. If upgrade is not nil, it first starts or
// checks that upgrade.
func (svc *Service) nodeProcess(ctx context.Context, node string, upgrade *forwardedUpgrade) (status processResponse, err error) {
	member, err := svc.env.FindNode(node)
	if err != nil {
		return status, err
	}
	if member.Self {
		status.ProcessStatus, err = svc.localProcessStatus(upgrade)
		return status, err
	}
	body, err := jsonrename.Wire.Marshal(upgrade)
	if err == nil {
		err = svc.env.CallNode(ctx, member, rpcProcessStatus, body, &status)
	}
	return status, err
}

// handleProcessStatusRPC serves rpcProcessStatus.
func (svc *Service) handleProcessStatusRPC(_ context.Context, body string) (any, error) {
	var upgrade *forwardedUpgrade
	if err := jsonrename.Wire.Unmarshal([]byte(body), &upgrade); err != nil {
		return ProcessStatus{}, fmt.Errorf("decode upgrade request: %w", err)
	}
	if upgrade != nil {
		upgrade.Actor += " on another node"
	}
	status, err := svc.localProcessStatus(upgrade)
	return processResponse{ProcessStatus: status, Audits: true}, err
}
