package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/pidfile"
	"github.com/weir-lb/weir/node/upgrade"
)

// openControl creates the control socket after privileges are dropped, so the worker user and root can use it. The
// socket is in the data directory, or else next to the pid file. In the latter case, failure to create it is only a
// warning.
func (n *Node) openControl() error {
	if n.admin == nil || n.clusterResources.DataDir == "" && !isPIDFile(n.pidFile) {
		return nil
	}
	log := n.logger.errorLogger()
	o := control.Options{
		Service: n.admin, Process: n, Rollouts: n.rollouts,
		Log: func(text string) { log.Logf(errorlog.Warn, 0, "%s", text) },
	}
	if n.clusterResources.DataDir != "" && !controlSocketBesidePIDFile(n.cfg) {
		o.Path = control.SocketPath(n.clusterResources.DataDir)
	} else {
		var err error
		if o.Listener, n.controlSocketFile, err = n.privsep.OpenControlSocket(pidfile.ControlSocketPath(n.pidFile)); err != nil {
			n.logger.logf(errorlog.Warn, `failed to create the control socket: %s; "weir -s reload" cannot report whether a reload succeeded`, err)
			return nil
		}
		n.onStop("cannot remove the control socket", func() error { return n.controlSocketFile.Remove() })
	}
	socket, err := control.Open(o)
	if err != nil {
		return err
	}
	n.onStop("cannot close the control socket", socket.Close)
	n.controlSocket = socket
	return nil
}

// serveControl starts serving the control socket, if there is one.
func (n *Node) serveControl() {
	if n.controlSocket != nil {
		n.controlSocket.Serve()
	}
}

// Reload implements control.Process.
func (n *Node) Reload(user string) (control.ReloadResult, error) {
	err := n.submitCommand(user, Command{Kind: Reload})
	return control.ReloadResult{NotApplied: n.unapplied.messages()}, err
}

// ReopenLogs implements control.Process.
func (n *Node) ReopenLogs(user string) error { return n.submitCommand(user, Command{Kind: ReopenLogs}) }

// Upgrade implements control.Process.
func (n *Node) Upgrade(user string, u admin.UpgradeOptions) (done admin.UpgradeResult, err error) {
	err = n.submitCommand(user, Command{Kind: Upgrade, upgradeOpts: u, upgradeResult: &done})
	return done, err
}

// CheckUpgrade implements admin.Process.
func (n *Node) CheckUpgrade(binary string, testConfig bool) error {
	if binary = cmp.Or(binary, n.opts.Binary); testConfig {
		return n.testConfigWithBinary(binary)
	}
	if _, err := upgrade.CheckBinary(binary); !errors.Is(err, fs.ErrPermission) { // ignore a permission error: the privileged process may be able to read the binary
		return err
	}
	return nil
}

// StopOldProcess implements control.Process.
func (n *Node) StopOldProcess(user string, req control.StopOldProcessRequest) error {
	return n.submitCommand(user, Command{Kind: StopOldProcess, stopImmediately: req.Immediate})
}

// Drain implements control.Process.
func (n *Node) Drain(user string) error { return n.submitCommand(user, Command{Kind: Drain}) }

// Undrain implements control.Process.
func (n *Node) Undrain(user string) error { return n.submitCommand(user, Command{Kind: Undrain}) }

// submitCommand sends a command from the control socket to the main loop and waits for the result.
func (n *Node) submitCommand(user string, cmd Command) error {
	done := make(chan error, 1)
	cmd.Cause, cmd.resultCh = fmt.Sprintf("control socket command from user %q", user), done
	select {
	case n.controlCommands <- cmd:
		return <-done
	case <-n.shutdownStarted:
		return errShuttingDown
	}
}

// moveControlSocket renames the control socket so that it stays next to the pid file after that file has moved.
func (n *Node) moveControlSocket() {
	if err := n.controlSocketFile.Rename(pidfile.ControlSocketPath(n.pidFile)); err != nil {
		n.logger.logf(errorlog.Warn, "failed to move the control socket along with the pid file: %s", err)
	}
}

// isPIDFile reports whether name is a real pid file, next to which a socket can be created.
func isPIDFile(name string) bool { return name != "" && !strings.HasPrefix(name, "/dev/") }

// controlSocketBesidePIDFile reports whether the control socket belongs next to the pid file although there is a data
// directory. That is so if the directory is a default one, used only for ACME certificates: adding or removing a
// certificate must not move the socket, or commands would not find the running weir.
func controlSocketBesidePIDFile(cfg *config.Config) bool {
	return cfg.DataIsDefault && isPIDFile(cfg.PID)
}

func controlSocketPath(cfg *config.Config) string {
	if cfg.Data == "" || controlSocketBesidePIDFile(cfg) {
		return pidfile.ControlSocketPath(cfg.PID)
	}
	return control.SocketPath(cfg.Data)
}
