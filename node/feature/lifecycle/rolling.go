package lifecycle

import (
	"context"
	"fmt"

	"github.com/weir-lb/weir/internal/jsonrename"
	"github.com/weir-lb/weir/node/admin"
)

// The CLI drives a rolling upgrade through one node, which forwards the commands to the others. No binary is
// transferred: a command names a file on the target node.

// rpcProcessStatus takes UpgradeRequest or null, and returns ProcessStatus.
const rpcProcessStatus = "process"

// localProcessStatus starts or checks the requested upgrade, if any, and returns the status of this process.
func (svc *Service) localProcessStatus(upgrade *UpgradeRequest) (ProcessStatus, error) {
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

func (svc *Service) runUpgrade(upgrade *UpgradeRequest) {
	err := svc.env.Tasks.Run("upgrade", func() error {
		_, err := svc.process.Upgrade(upgrade.Actor, upgrade.UpgradeOptions)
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
func (svc *Service) nodeProcess(ctx context.Context, node string, upgrade *UpgradeRequest) (status ProcessStatus, err error) {
	member, err := svc.env.FindNode(node)
	if err != nil {
		return status, err
	}
	if member.Self {
		return svc.localProcessStatus(upgrade)
	}
	body, err := jsonrename.Wire.Marshal(upgrade)
	if err == nil {
		err = svc.env.CallNode(ctx, member, rpcProcessStatus, body, &status)
	}
	return status, err
}

// handleProcessStatusRPC serves rpcProcessStatus.
func (svc *Service) handleProcessStatusRPC(_ context.Context, body string) (any, error) {
	var upgrade *UpgradeRequest
	if err := jsonrename.Wire.Unmarshal([]byte(body), &upgrade); err != nil {
		return ProcessStatus{}, fmt.Errorf("decode upgrade request: %w", err)
	}
	if upgrade != nil {
		upgrade.Actor += " on another node"
	}
	return svc.localProcessStatus(upgrade)
}
