package node

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// auditSignal records a command that came from a signal, or arranges for that to happen when it ends. The kernel does not tell a Go
// program who has sent it.
func (l *mainLoop) auditSignal(cmd *Command) {
	if l.audit == nil || l.newProc != nil { // during an upgrade, signals are for the new process
		return
	}
	a := admin.Action{
		Caller:    admin.Caller{Source: admin.SourceSignal, Role: admin.RoleLocal},
		Role:      admin.RoleLocal,
		Target:    l.admin.Env.SelfName(),
		Details:   cmd.Cause,
		RequestID: admin.NewRequestID(),
		Time:      time.Now(),
	}
	switch cmd.Kind {
	case Stop, Quit:
		a.Name = "process.stop"
		l.audit.Record(a)
	case Upgrade:
		a.Name = lifecycle.UpgradeEndpoint.Action
		cmd.upgradeAction = &a
		announcement := a
		announcement.InProgress = true
		l.audit.Record(announcement)
	case Reload:
		a.Name = lifecycle.ReloadEndpoint.Action
		cmd.resultCh = l.auditResult(a)
	case ReopenLogs:
		a.Name = lifecycle.ReopenEndpoint.Action
		cmd.resultCh = l.auditResult(a)
	}
}

// auditResult returns a channel for the result of a command, which is then recorded as the outcome of a.
func (n *Node) auditResult(a admin.Action) chan<- error {
	result := make(chan error, 1)
	n.backgroundTasks.Go(func() {
		defer n.tasks.Recover("audit log")
		select {
		case err := <-result:
			a.Err = commandFailure(err)
			n.audit.Record(a)
		case <-n.shutdownDone:
		}
	})
	return result
}

// auditUpgrade records the outcome of an Upgrade command. version is that of the new process, if err is nil.
func (n *Node) auditUpgrade(cmd *Command, version string, err error) {
	if cmd.upgradeAction == nil {
		return
	}
	a := *cmd.upgradeAction
	a.Err = commandFailure(err)
	if err == nil {
		a.Details = fmt.Sprintf("from weir/%s to weir/%s, %s", n.opts.Version, version, cmp.Or(cmd.upgradeOpts.Binary, n.opts.Binary))
	}
	n.audit.Record(a)
}

func commandFailure(err error) error {
	if err == nil {
		return nil
	}
	return admin.Errorf(admin.CommandFailed, "%v", err)
}
