package node

import "github.com/weir-lb/weir/node/control"

// CommandKind selects what a Command does.
type CommandKind int

// Command kinds.
const (
	Stop    CommandKind = iota // exit immediately
	Quit                       // exit after the last request
	Reload                     // reload the configuration
	Reopen                     // reopen the log files
	Upgrade                    // hand over to a new binary
	Winch                      // after Upgrade: stop accepting, but stay until Quit
	Drain                      // direct clients elsewhere, but serve those that still come
	Up                         // undo Drain
	StopOld                    // stop the old process of an upgrade
)

// Command is an instruction to a running node.
type Command struct {
	Kind  CommandKind
	Cause string // for the log: "signal 1 (SIGHUP) received"

	done chan<- error // buffered; receives the result; may be nil

	immediate bool              // for StopOld
	upgrade   control.Upgrade   // for Upgrade
	upgraded  *control.Upgraded // set before success is sent on done; may be nil
}

// logText describes the command in nginx's words.
func (v CommandKind) logText() string {
	switch v {
	case Stop:
		return "exiting"
	case Quit:
		return "shutting down"
	case Reload:
		return "reconfiguring"
	case Reopen:
		return "reopening logs"
	case Upgrade:
		return "changing binary"
	case Drain:
		return "draining"
	case Up:
		return "taking clients as before"
	case StopOld:
		return "ending the process of before"
	}
	return "gracefully shutting down workers"
}
