package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
)

func (n *Node) newAdminService(plane *dataPlane) *adminService {
	return &adminService{cluster: n.cluster, balancer: plane.Balancer, version: n.opts.Version, started: plane.started, apiGet: plane.api.Get, upgrader: n.upgrader}
}

// openControl creates the control socket after privileges are dropped, so the worker user and root can use it. The
// socket is in the data directory, or else next to the pid file; failure to create it there is only a warning.
func (n *Node) openControl() error {
	plane, ok := n.balancer.(*dataPlane)
	if !ok || n.resources.dir == "" && !isPIDFile(n.pidFile) {
		return nil
	}
	log := n.logger.errorLogger()
	admin := n.newAdminService(plane)
	o := control.Options{
		Node: admin, Admin: admin, Process: n,
		Log: func(text string) { log.Logf(errorlog.Warn, 0, "%s", text) },
	}
	if n.resources.dir != "" {
		o.Path = control.SocketPath(n.resources.dir)
	} else {
		var err error
		if o.Listener, n.controlFile, err = n.privsep.openControlSocket(controlPathForPID(n.pidFile)); err != nil {
			n.logger.logf(errorlog.Warn, `no control socket: %s; "weir -s reload" will not tell whether a new configuration is in force`, err)
			return nil
		}
		n.onStop("removing the control socket", func() error { return n.controlFile.remove() })
	}
	socket, err := control.Open(o)
	if err != nil {
		return err
	}
	n.onStop("closing the control socket", socket.Close)
	n.control = socket
	return nil
}

// serveControl starts serving the control socket, if there is one.
func (n *Node) serveControl() {
	if n.control != nil {
		n.control.Serve()
	}
}

// Reload implements control.Process.
func (n *Node) Reload(user string) error { return n.submit(user, Command{Kind: Reload}) }

// Reopen implements control.Process.
func (n *Node) Reopen(user string) error { return n.submit(user, Command{Kind: Reopen}) }

// Upgrade implements control.Process.
func (n *Node) Upgrade(user string, u control.Upgrade) (done control.Upgraded, err error) {
	err = n.submit(user, Command{Kind: Upgrade, upgrade: u, upgraded: &done})
	return done, err
}

// StopOld implements control.Process.
func (n *Node) StopOld(user string, d control.StopOldRequest) error {
	return n.submit(user, Command{Kind: StopOld, immediate: d.AtOnce})
}

// Drain implements control.Process.
func (n *Node) Drain(user string) error { return n.submit(user, Command{Kind: Drain}) }

// Up implements control.Process.
func (n *Node) Up(user string) error { return n.submit(user, Command{Kind: Up}) }

// submit sends a command from the control socket to the main loop and waits for the result.
func (n *Node) submit(user string, o Command) error {
	done := make(chan error, 1)
	o.Cause, o.done = fmt.Sprintf("asked by user %q at the control socket", user), done
	select {
	case n.controlCommands <- o:
		return <-done
	case <-n.stopping:
		return errShuttingDown
	}
}

// moveControlSocket moves a control socket that is next to the pid file along with that file.
func (n *Node) moveControlSocket() {
	if path := controlPathForPID(n.pidFile); n.controlFile.path != "" {
		if err := n.controlFile.rename(path); err != nil {
			n.logger.logf(errorlog.Warn, "the control socket stays where it was: %s", err)
		}
	}
}

// isPIDFile reports whether name is a real pid file, next to which a socket can be created.
func isPIDFile(name string) bool { return name != "" && !strings.HasPrefix(name, "/dev/") }

// controlPathForPID returns the control socket path used without a data directory: /run/weir.control.sock for
// /run/weir.pid.
func controlPathForPID(pid string) string {
	return strings.TrimSuffix(pid, filepath.Ext(pid)) + ".control.sock"
}

// replaceSocket creates a control socket, replacing any existing one. Like the pid file, it belongs to the process
// started last.
func replaceSocket(path string) (*net.UnixListener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == os.ModeSocket {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("unlink() %q failed (%w)", path, errno.Of(err))
		}
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("bind() to unix:%s failed (%w)", path, errno.Of(err))
	}
	l.SetUnlinkOnClose(false) // another weir may have replaced it by then
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("chmod() %q failed (%w)", path, errno.Of(err)), l.Close())
	}
	return l, nil
}

func controlPath(cfg *config.Config) string {
	if cfg.Data == "" {
		return controlPathForPID(cfg.PID)
	}
	return control.SocketPath(cfg.Data)
}
