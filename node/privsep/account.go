package privsep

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
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/runas"
	"github.com/weir-lb/weir/node/transport"
)

// WorkerAccount is the user and group that the serving process runs as.
type WorkerAccount struct {
	name   string
	uid    int
	gid    int
	groups []int // gid and the supplementary groups

	keepCapNetRaw bool // the process keeps CAP_NET_RAW after dropping privileges
}

// FileOwner returns the user and group that should own the files in the data directory. The receiver may be nil.
func (a *WorkerAccount) FileOwner() transport.FileOwner {
	if a == nil {
		return transport.FileOwner{UID: -1, GID: -1}
	}
	return transport.FileOwner{UID: a.uid, GID: a.gid}
}

// RetryAsUser calls f, and calls it again as the worker user if permission is denied, which can happen to root without
// CAP_DAC_OVERRIDE. a may be nil.
func (a *WorkerAccount) RetryAsUser(f func() error) error {
	err := f()
	if a == nil || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return runas.User(a.uid, a.gid, f)
}

// findAccount returns the account of the user directive, or nil if there is none.
func findAccount(cfg *config.Config) (*WorkerAccount, error) {
	return nameService{getentPath}.lookupAccount(cfg)
}

func (s nameService) lookupAccount(cfg *config.Config) (*WorkerAccount, error) {
	if cfg.User == "" {
		return nil, nil
	}
	u, err := s.lookupUser(cfg.User)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`getpwnam("%s") failed`, cfg.User)
	}
	a := &WorkerAccount{name: cfg.User, keepCapNetRaw: cfg.Transparent}
	a.uid, err = strconv.Atoi(u.Uid)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`user "%s" has a non-numeric UID`, cfg.User)
	}
	group := u.Gid
	if cfg.Group != "" {
		g, err := s.lookupGroup(cfg.Group)
		switch {
		case err == nil:
			group = g.Gid
		case cfg.Group != cfg.User:
			return nil, cfg.UserPos.Errorf(`getgrnam("%s") failed`, cfg.Group)
		}
		// The "user" directive names no group, and no group has the user's name (as for nobody on Debian), so use the
		// user's primary group.
	}
	a.gid, err = strconv.Atoi(group)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`the group of user "%s" has a non-numeric GID`, cfg.User)
	}
	a.groups, err = s.numericGroupIDs(u, a.gid)
	return a, err
}

// numericGroupIDs returns the IDs of all of u's groups, gid first.
func (s nameService) numericGroupIDs(u *user.User, gid int) ([]int, error) {
	ids, err := s.groupIDs(u)
	if err != nil {
		return nil, fmt.Errorf("look up the groups of user %q: %w", u.Username, err)
	}
	groups := []int{gid}
	for _, id := range ids {
		n, err := strconv.Atoi(id)
		if err != nil {
			return nil, fmt.Errorf("parse group ID %q of user %q: %w", id, u.Username, err)
		}
		if !slices.Contains(groups, n) {
			groups = append(groups, n)
		}
	}
	return groups, nil
}

// CheckWorkerUser returns the worker user that a process with effective user ID euid would switch to, or nil. It warns about
// upstream state files that this user cannot replace, and about configuration files that it can modify.
func CheckWorkerUser(cfg *config.Config, euid int, log *errorlog.Logger) (*WorkerAccount, error) {
	if cfg.User == "" {
		return nil, nil
	}
	if euid != 0 {
		log.Logf(errorlog.Warn, 0, `the "user" directive makes sense only if the master process runs with super-user privileges, ignored in %s`, cfg.UserPos)
		return nil, nil
	}
	a, err := findAccount(cfg)
	if err != nil || a.uid == 0 {
		return nil, err
	}
	if a.keepCapNetRaw {
		if err := canKeepCapNetRaw(); err != nil {
			log.Logf(errorlog.Warn, 0, `"proxy_bind ... transparent" will fail: %s`, err)
			a.keepCapNetRaw = false
		}
	}
	states := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		states[u.State] = true
		if dir := filepath.Dir(u.State); u.State != "" && pathExists(dir) && !a.canReplaceDirEntry(dir, nil) {
			log.Logf(errorlog.Warn, 0, `user "%s" cannot write to directory "%s", `+
				`so runtime changes to upstream servers will not be saved to the state file in %s`, a.name, dir, u.StatePos)
		}
	}
	for _, f := range cfg.Files {
		if !states[f.Name] && a.canModify(f.Name) {
			log.Logf(errorlog.Warn, 0, `user "%s" can modify configuration file "%s", which controls what weir opens as root; `+
				`make it writable by root only`, a.name, f.Name)
		}
	}
	return a, nil
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
