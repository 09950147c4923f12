package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/link"
)

// account is the user and group that the serving process runs as.
type account struct {
	name   string
	uid    int
	gid    int
	groups []int // gid and the supplementary groups

	netRaw bool // the process keeps CAP_NET_RAW
}

// owner returns the owner for files in the data directory. a may be nil.
func (a *account) owner() link.Owner {
	if a == nil {
		return link.Owner{UID: -1, GID: -1}
	}
	return link.Owner{UID: a.uid, GID: a.gid}
}

// retryAsUser calls f, and calls it again as the account if permission is denied, as it is for root without
// CAP_DAC_OVERRIDE. a may be nil.
func (a *account) retryAsUser(f func() error) error {
	err := f()
	if a == nil || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return control.AsUser(a.uid, a.gid, f)
}

// findAccount returns the account of the user directive, or nil if there is none.
func findAccount(cfg *config.Config) (*account, error) { return nameService{getentPath}.account(cfg) }

func (s nameService) account(cfg *config.Config) (*account, error) {
	if cfg.User == "" {
		return nil, nil
	}
	u, err := s.user(cfg.User)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`getpwnam("%s") failed`, cfg.User)
	}
	a := &account{name: cfg.User, netRaw: cfg.Transparent}
	if a.uid, err = strconv.Atoi(u.Uid); err != nil {
		return nil, cfg.UserPos.Errorf(`user "%s" has no numeric id`, cfg.User)
	}
	group := u.Gid
	if cfg.Group != "" {
		g, err := s.group(cfg.Group)
		switch {
		case err == nil:
			group = g.Gid
		case cfg.Group != cfg.User:
			return nil, cfg.UserPos.Errorf(`getgrnam("%s") failed`, cfg.Group)
		}
		// No group was configured, and none has the user's name (nobody is in nogroup on Debian): use the user's
		// primary group.
	}
	if a.gid, err = strconv.Atoi(group); err != nil {
		return nil, cfg.UserPos.Errorf(`group of user "%s" has no numeric id`, cfg.User)
	}
	a.groups, err = s.memberships(u, a.gid)
	return a, err
}

// memberships returns the IDs of all of u's groups, gid first.
func (s nameService) memberships(u *user.User, gid int) ([]int, error) {
	ids, err := s.groupIDs(u)
	if err != nil {
		return nil, fmt.Errorf("reading the groups of user %q: %w", u.Username, err)
	}
	groups := []int{gid}
	for _, id := range ids {
		n, err := strconv.Atoi(id)
		if err != nil {
			return nil, fmt.Errorf("group id %q of user %q: %w", id, u.Username, err)
		}
		if !slices.Contains(groups, n) {
			groups = append(groups, n)
		}
	}
	return groups, nil
}

// checkUser returns the account that a process with effective user ID euid would switch to, or nil. It warns about
// state files that the account cannot replace and configuration files that it can.
func checkUser(cfg *config.Config, euid int, j *nodeLogger) (*account, error) {
	if cfg.User == "" {
		return nil, nil
	}
	if euid != 0 {
		j.logf(errorlog.Warn, `the "user" directive makes sense only if the master process runs with super-user privileges, ignored in %s`, cfg.UserPos)
		return nil, nil
	}
	a, err := findAccount(cfg)
	if err != nil || a.uid == 0 {
		return nil, err
	}
	if a.netRaw {
		if err := canKeepNetRaw(); err != nil {
			j.logf(errorlog.Warn, `connections with "transparent" will fail: %s`, err)
			a.netRaw = false
		}
	}
	states := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		states[u.State] = true
		if dir := filepath.Dir(u.State); u.State != "" && exists(dir) && !a.canReplace(dir, nil) {
			j.logf(errorlog.Warn, `user "%s" may not write "%s", so servers that are changed while weir runs will not get into the state file in %s`, a.name, dir, u.StatePos)
		}
	}
	for _, f := range cfg.Files {
		if !states[f.Name] && a.canModify(f.Name) {
			j.logf(errorlog.Warn, `user "%s" may write "%s", and with it decide what weir opens with the rights of root: let it belong to root`, a.name, f.Name)
		}
	}
	return a, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
