package node

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/process/pidfile"
	"github.com/weir-lb/weir/node/process/privsep"
)

// The data directory is closed to the members of viewer_group, so they use the control socket next to the pid file. Every user can
// connect to it, and the server checks the groups that the kernel reports. Unless it is the only control socket, it grants nobody more
// than the role viewer: a shared configuration may be allowed to proxy to the sockets in that directory.

const (
	privateSocketMode os.FileMode = 0o600
	viewerSocketMode  os.FileMode = 0o666
)

const msgViewersNotAdmitted = `cannot open the control socket for "viewer_group"`

// findViewerGroup returns the group that the viewer_group directive names or numbers, if there is one.
func findViewerGroup(cfg *config.Config) (control.ViewerGroup, error) {
	name := cfg.ViewerGroup
	if name == "" {
		return control.ViewerGroup{}, nil
	}
	if !isPIDFile(cfg.PID) || strings.HasPrefix(cfg.PID, cfg.Data+"/") {
		return control.ViewerGroup{}, cfg.ViewerGroupPos.Errorf(`"viewer_group" requires a "pid" file outside the data directory`)
	}
	if gid, err := strconv.ParseUint(name, 10, 31); err == nil {
		return control.ViewerGroup{Name: name, GID: int(gid)}, nil
	}
	gid, err := privsep.LookupGroupID(name)
	if err != nil {
		return control.ViewerGroup{}, cfg.ViewerGroupPos.Errorf(`unknown group "%s" in the "viewer_group" directive`, name)
	}
	return control.ViewerGroup{Name: name, GID: gid}, nil
}

// admitViewers applies n.viewerGroup to the control socket next to the pid file, which it opens and serves if necessary.
func (n *Node) admitViewers() error {
	hasGroup := n.viewerGroup.Name != ""
	if n.admin == nil || (!hasGroup && n.socketBesidePIDFile == nil) {
		return nil
	}
	path := pidfile.ControlSocketPath(n.pidFile)
	if n.socketBesidePIDFile == nil {
		if err := n.openSocketBesidePIDFile(admin.RoleViewer); err != nil {
			return err
		}
		n.socketBesidePIDFile.Serve()
	}
	n.socketBesidePIDFile.SetViewerGroup(n.viewerGroup)
	mode := privateSocketMode
	if hasGroup {
		mode = viewerSocketMode
	}
	if err := os.Chmod(path, mode); err != nil && hasGroup {
		return fmt.Errorf("chmod() %q failed (%w)", path, errno.Of(err))
	}
	return nil
}

// usesViewerSocket reports whether this process must use the socket for the viewer group to reach the weir that runs cfg.
func usesViewerSocket(cfg *config.Config) bool {
	if os.Geteuid() == 0 || cfg.Data == "" || canCreate(control.SocketPath(cfg.Data)) {
		return false
	}
	if cfg.ViewerGroup != "" {
		return true
	}
	info, err := os.Stat(pidfile.ControlSocketPath(cfg.PID)) // the file may be unreadable, or edited since weir has loaded it
	return err == nil && info.Mode().Perm() == viewerSocketMode
}
