package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
)

// operator is the hand of who operates the node.
func (n *Node) operator(plane *dataPlane) *operator {
	return &operator{cluster: n.cluster, balancer: plane.Balancer, version: n.opts.Version, began: plane.began, get: plane.api.Get, succession: n.succession}
}

// openControl makes the control socket, when the process has become its user:
// that user and root may use it. It is in the data folder, or else beside the pid
// file; there weir does without it if it has to, as it did before it had one.
func (n *Node) openControl() error {
	plane, ok := n.balancer.(*dataPlane)
	if !ok || n.resources.dir == "" && !isPIDFile(n.pidFile) {
		return nil
	}
	log := n.journal.logger()
	admin := n.operator(plane)
	o := control.Options{
		Node: admin, Admin: admin, Process: n,
		Log: func(text string) { log.Logf(errorlog.Warn, 0, "%s", text) },
	}
	if n.resources.dir != "" {
		o.Path = control.SocketPath(n.resources.dir)
	} else {
		var err error
		if o.Listener, n.door, err = n.keeper.openDoor(controlBeside(n.pidFile)); err != nil {
			n.journal.logf(errorlog.Warn, `no control socket: %s; "weir -s reload" will not tell whether a new configuration is in force`, err)
			return nil
		}
		n.onStop("removing the control socket", func() error { return n.door.remove() })
	}
	socket, err := control.Open(o)
	if err != nil {
		return err
	}
	n.onStop("closing the control socket", socket.Close)
	n.control = socket
	return nil
}

// serveControl begins to answer at the control socket, if there is one.
func (n *Node) serveControl() {
	if n.control != nil {
		n.control.Serve()
	}
}

// Reload implements control.Process.
func (n *Node) Reload(user string) error { return n.order(user, Order{Verb: Reload}) }

// Reopen implements control.Process.
func (n *Node) Reopen(user string) error { return n.order(user, Order{Verb: Reopen}) }

// Upgrade implements control.Process.
func (n *Node) Upgrade(user string, u control.Upgrade) (done control.Upgraded, err error) {
	err = n.order(user, Order{Verb: Upgrade, upgrade: u, upgraded: &done})
	return done, err
}

// Dismiss implements control.Process.
func (n *Node) Dismiss(user string, d control.Dismissal) error {
	return n.order(user, Order{Verb: Dismiss, atOnce: d.AtOnce})
}

// Drain implements control.Process.
func (n *Node) Drain(user string) error { return n.order(user, Order{Verb: Drain}) }

// Up implements control.Process.
func (n *Node) Up(user string) error { return n.order(user, Order{Verb: Up}) }

// order has an order carried out that came by the control socket.
func (n *Node) order(user string, o Order) error {
	done := make(chan error, 1)
	o.Cause, o.done = fmt.Sprintf("asked by user %q at the control socket", user), done
	select {
	case n.asked <- o:
		return <-done
	case <-n.leaving:
		return errLeaving
	}
}

// moveDoor has a control socket beside the pid file follow that.
func (n *Node) moveDoor() {
	if path := controlBeside(n.pidFile); n.door.path != "" {
		if err := n.door.rename(path); err != nil {
			n.journal.logf(errorlog.Warn, "the control socket stays where it was: %s", err)
		}
	}
}

// isPIDFile tells whether there can be a socket beside a pid file.
func isPIDFile(name string) bool { return name != "" && !strings.HasPrefix(name, "/dev/") }

// controlBeside gives the path of the control socket of a weir without a data
// folder: /run/weir.control.sock for /run/weir.pid.
func controlBeside(pid string) string {
	return strings.TrimSuffix(pid, filepath.Ext(pid)) + ".control.sock"
}

// replaceSocket makes a control socket where there may be that of an earlier
// weir. Like the pid file it belongs to the one started last.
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
		return controlBeside(cfg.PID)
	}
	return control.SocketPath(cfg.Data)
}
