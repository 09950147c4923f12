package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/internal/devpath"
	"github.com/weir-lb/weir/node/process/pidfile"
	"github.com/weir-lb/weir/node/process/upgrade"
)

// openControl creates the control socket after privileges are dropped, so the worker user and root can use it. The
// socket is in the data directory. Without one, or if its disk cannot be written, it is next to the pid file, and failure
// to create it is only a warning.
func (n *Node) openControl() (err error) {
	if n.admin == nil {
		return nil
	}
	if dir := n.clusterResources.DataDir; dir != "" && !controlSocketBesidePIDFile(n.cfg) {
		n.controlSocket, err = n.openControlSocket(control.Options{Host: n.opts.Host, Path: control.SocketPath(dir)})
		if !durable.IsDiskError(err) {
			return err
		}
		n.logger.logf(errorlog.Warn, "cannot create the control socket in the data directory: %s", err)
	}
	if !isPIDFile(n.pidFile) {
		return nil
	}
	if err := n.openSocketBesidePIDFile(admin.RoleLocal); err != nil {
		n.logger.logf(errorlog.Warn, `failed to create the control socket: %s; "weir -s reload" cannot report whether a reload succeeded`, err)
		return nil
	}
	n.controlSocket = n.socketBesidePIDFile
	return nil
}

// checkControlSocketPath reports, for -t, a path that openControl would refuse.
func checkControlSocketPath(cfg *config.Config, logger *nodeLogger) error {
	if cfg.Data != "" && !controlSocketBesidePIDFile(cfg) {
		return control.CheckSocketPath(control.SocketPath(cfg.Data))
	}
	if err := control.CheckSocketPath(pidfile.ControlSocketPath(cfg.PID)); err != nil {
		logger.logf(errorlog.Warn, `%s; commands such as "weir status" need a shorter "pid" path`, err)
	}
	return nil
}

// openSocketBesidePIDFile opens n.socketBesidePIDFile, on which root and the user of this process have the given role.
func (n *Node) openSocketBesidePIDFile(ownerRole admin.Role) (err error) {
	o := control.Options{Host: n.opts.Host, Path: pidfile.ControlSocketPath(n.pidFile), OwnerRole: ownerRole}
	if err := control.CheckSocketPath(o.Path); err != nil {
		return err
	}
	if !n.opts.Host.IsSimulated() { // a simulated node has no privileged process, and shares the path with no other process
		o.Listener, err = n.listenBesidePIDFile()
		if err != nil {
			return err
		}
	}
	n.socketBesidePIDFile, err = n.openControlSocket(o)
	return err
}

// listenBesidePIDFile creates the file of the control socket next to the pid file.
func (n *Node) listenBesidePIDFile() (*net.UnixListener, error) {
	listener, file, err := n.privsep.OpenControlSocket(pidfile.ControlSocketPath(n.pidFile))
	if err != nil {
		return nil, err
	}
	n.controlSocketFile = file
	n.onStop("cannot remove the control socket", func() error { return n.controlSocketFile.Remove() })
	return listener, nil
}

// openControlSocket opens a control socket for this node, on the path or the listener of o.
func (n *Node) openControlSocket(o control.Options) (*control.Socket, error) {
	o.Table = n.admin.Table
	o.Tasks = n.tasks
	o.Audit = n.admin.Env.Audit
	o.Log = func(text string) { n.logger.logf(errorlog.Warn, "%s", text) }
	socket, err := control.Open(o)
	if err != nil {
		return nil, err
	}
	n.onStop("cannot close the control socket", socket.Close)
	return socket, nil
}

// serveControl starts serving the control sockets, if there are any.
func (n *Node) serveControl() {
	if n.controlSocket != nil {
		n.controlSocket.Serve()
	}
	n.alertOnError(msgViewersNotAdmitted, n.admitViewers())
}

// stopControlListeners frees the paths of the control sockets for the other process of an upgrade.
func (n *Node) stopControlListeners() {
	for _, socket := range []*control.Socket{n.controlSocket, n.socketBesidePIDFile} {
		if socket != nil {
			n.alertOnError("cannot close the control socket", socket.StopListening())
		}
	}
	n.socketBesidePIDFile = nil
}

// Reload implements lifecycle.Process.
func (n *Node) Reload(user string) (lifecycle.ReloadResult, error) {
	err := n.submitCommand(user, Command{Kind: Reload})
	return lifecycle.ReloadResult{NotApplied: n.unapplied.messages()}, err
}

// RestartReason implements lifecycle.Process.
func (n *Node) RestartReason() string { return n.unapplied.pendingRestart() }

// ReopenLogs implements lifecycle.Process.
func (n *Node) ReopenLogs(user string) error { return n.submitCommand(user, Command{Kind: ReopenLogs}) }

// Upgrade implements lifecycle.Process.
func (n *Node) Upgrade(user string, u lifecycle.UpgradeOptions, a admin.Action) (done lifecycle.UpgradeResult, err error) {
	err = n.submitCommand(user, Command{Kind: Upgrade, upgradeOpts: u, upgradeAction: &a, upgradeResult: &done})
	return done, err
}

// CheckUpgrade implements lifecycle.Process.
func (n *Node) CheckUpgrade(binary string, testConfig bool) error {
	binary = cmp.Or(binary, n.opts.Binary)
	if testConfig {
		return n.testConfigWithBinary(binary)
	}
	// Ignore a permission error: the privileged process may be able to read the binary.
	if _, err := upgrade.CheckBinary(binary); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// StopOldProcess implements lifecycle.Process.
func (n *Node) StopOldProcess(user string, req lifecycle.StopOldProcessRequest) error {
	return n.submitCommand(user, Command{Kind: StopOldProcess, stopImmediately: req.Immediate})
}

// Drain implements lifecycle.Process.
func (n *Node) Drain(user string) error { return n.submitCommand(user, Command{Kind: Drain}) }

// Undrain implements lifecycle.Process.
func (n *Node) Undrain(user string) error { return n.submitCommand(user, Command{Kind: Undrain}) }

// submitCommand sends a command from the control socket to the main loop and waits for the result.
func (n *Node) submitCommand(user string, cmd Command) error {
	done := make(chan error, 1)
	cmd.Cause = fmt.Sprintf("control socket command from user %q", user)
	cmd.resultCh = done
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
func isPIDFile(name string) bool { return name != "" && !devpath.IsDevice(name) }

// controlSocketBesidePIDFile reports whether the control socket belongs next to the pid file although there is a data
// directory. That is so if the directory is a default one, used only for ACME certificates: adding or removing a
// certificate must not move the socket, or commands would not find the running weir.
func controlSocketBesidePIDFile(cfg *config.Config) bool {
	return cfg.DataIsDefault && isPIDFile(cfg.PID)
}

// controlClient returns a client for the control socket of the weir that runs cfg.
func controlClient(h host.Host, cfg *config.Config) *control.Client {
	return &control.Client{Host: h, SocketPath: controlSocketPath(h, cfg)}
}

// controlSocketPath returns the path of the control socket of the weir that runs cfg; see openControl.
func controlSocketPath(h host.Host, cfg *config.Config) string {
	besidePIDFile := pidfile.ControlSocketPath(cfg.PID)
	if cfg.Data == "" || controlSocketBesidePIDFile(cfg) || usesViewerSocket(cfg) {
		return besidePIDFile
	}
	inDataDir := control.SocketPath(cfg.Data)
	if _, err := os.Lstat(besidePIDFile); err != nil || !isPIDFile(cfg.PID) || acceptsConnections(h, inDataDir) {
		return inDataDir
	}
	if runsConfigFile(h, besidePIDFile, cfg.File) { // the data directory could not be written at startup
		return besidePIDFile
	}
	return inDataDir
}

// acceptsConnections reports whether a process listens on a control socket.
func acceptsConnections(h host.Host, socket string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), socketProbeTimeout)
	defer cancel()
	_, err := admin.IndexEndpoint.Call(ctx, &control.Client{Host: h, SocketPath: socket}, nil)
	return !errors.As(err, new(*control.UnreachableError))
}

// runsConfigFile reports whether a weir that was started with the configuration file responds on the socket.
func runsConfigFile(h host.Host, socket, file string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), socketProbeTimeout)
	defer cancel()
	running, err := lifecycle.ConfigEndpoint.Call(ctx, &control.Client{Host: h, SocketPath: socket}, nil)
	return err == nil && sameFile(running.File, file)
}
