package privsep

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/process/runas"
	"github.com/weir-lb/weir/node/transport"
)

// DefaultUser is the worker user of a configuration without a user directive, as in nginx.
const DefaultUser = "nobody"

// WorkerAccount is the user and group that the serving process runs as.
type WorkerAccount struct {
	name   string
	uid    int
	gid    int
	groups []int // gid and the supplementary groups

	keepCapNetRaw  bool  // the process keeps CAP_NET_RAW after dropping privileges
	transparentErr error // why it cannot, although the configuration needs that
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

// findAccount returns the account of the user directive, or else that of DefaultUser.
func findAccount(cfg *config.Config) (*WorkerAccount, error) {
	return nameService{getentPath}.lookupAccount(cfg)
}

func (s nameService) lookupAccount(cfg *config.Config) (*WorkerAccount, error) {
	name := cmp.Or(cfg.User, DefaultUser)
	groupName := cmp.Or(cfg.Group, name)
	u, err := s.lookupUser(name)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`getpwnam("%s") failed`, name)
	}
	a := &WorkerAccount{name: name, keepCapNetRaw: cfg.Transparent}
	a.uid, err = strconv.Atoi(u.Uid)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`user "%s" has a non-numeric UID`, name)
	}
	group := u.Gid // if no group has the user's name, as for nobody on Debian, whose primary group is nogroup
	g, err := s.lookupGroup(groupName)
	switch {
	case err == nil:
		group = g.Gid
	case groupName != name:
		return nil, cfg.UserPos.Errorf(`getgrnam("%s") failed`, groupName)
	}
	a.gid, err = strconv.Atoi(group)
	if err != nil {
		return nil, cfg.UserPos.Errorf(`the group of user "%s" has a non-numeric GID`, name)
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

// CheckWorkerUser returns the worker user that a process with effective user ID euid would switch to, or nil. Without a user directive,
// root stays root if it cannot switch. CheckWorkerUser warns about that, and about configuration files that the user can modify.
func CheckWorkerUser(cfg *config.Config, euid int, log *errorlog.Logger) (*WorkerAccount, error) {
	if euid != 0 {
		if cfg.User != "" {
			log.Logf(errorlog.Warn, 0, `the "user" directive makes sense only if the master process runs with super-user privileges, ignored in %s`,
				cfg.UserPos)
		}
		return nil, nil
	}
	a, err := findAccount(cfg)
	if err == nil && cfg.User == "" {
		err = a.checkCanSwitch()
	}
	if err != nil && cfg.User == "" {
		log.Logf(errorlog.Warn, 0, `serving as root, because weir cannot change to the user "%s": %s`, DefaultUser, err)
		return nil, nil
	}
	if err != nil || a.uid == 0 {
		return nil, err
	}
	if a.keepCapNetRaw {
		a.transparentErr = canKeepCapNetRaw()
		a.keepCapNetRaw = a.transparentErr == nil
	}
	states := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		states[u.State] = true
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
