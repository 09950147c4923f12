package node

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// CommandKind selects what a Command does.
type CommandKind int

// Command kinds.
const (
	Stop           CommandKind = iota // exit immediately
	Quit                              // exit after the last request
	Reload                            // reload the configuration
	ReopenLogs                        // reopen the log files
	Upgrade                           // hand over to a new binary
	StopAccepting                     // SIGWINCH after Upgrade: stop accepting clients, but keep running until Quit
	Drain                             // steer new clients to other nodes, but still serve any that connect
	Undrain                           // undo a Drain command
	StopOldProcess                    // stop the old process of an upgrade
)

// Command is an instruction to a running node.
type Command struct {
	Kind  CommandKind
	Cause string // what triggered the command, for the log, such as "signal 1 (SIGHUP) received"

	resultCh chan<- error // receives the command's result; buffered; may be nil

	stopImmediately bool                     // for StopOldProcess: stop the old process at once instead of gracefully
	upgradeOpts     lifecycle.UpgradeOptions // used only by Upgrade
	upgradeAction   *admin.Action            // the upgrade in the audit log; may be nil
	upgradeResult   *lifecycle.UpgradeResult // filled in before success is sent on resultCh; may be nil
}

// logText describes the command, in nginx's words where it has them.
func (k CommandKind) logText() string {
	return [...]string{
		Stop:           "exiting",
		Quit:           "shutting down",
		Reload:         "reconfiguring",
		ReopenLogs:     "reopening logs",
		Upgrade:        "changing binary",
		StopAccepting:  "gracefully shutting down workers",
		Drain:          "draining",
		Undrain:        "ending drain",
		StopOldProcess: "stopping the old process of the upgrade",
	}[k]
}
