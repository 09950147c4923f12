package privsep

import (
	"context"
	"os/exec"
	"os/user"
	"strings"
	"time"
)

// nameService looks up users and groups. Without cgo, package os/user reads only /etc/passwd and /etc/group, so other
// sources in nsswitch.conf (LDAP, SSSD, systemd-userdb) are queried through getent(1).
type nameService struct{ getentPath string }

// getentPath is an absolute path because root runs it, and PATH may be unset.
const (
	getentPath    = "/usr/bin/getent"
	getentTimeout = 10 * time.Second
)

// query returns the first entry for name in a getent database, such as passwd or group, or "".
func (s nameService) query(database, name string) string {
	if strings.HasPrefix(name, "-") || strings.Trim(name, "0123456789") == "" { // getent would parse such a name as an option or a numeric ID
		return ""
	}
	return s.getent(getentTimeout, database, name)
}

func (s nameService) getent(timeout time.Duration, database, key string) string {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, s.getentPath, database, key).Output()
	if err != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}

func (s nameService) lookupUser(name string) (*user.User, error) {
	u, err := user.Lookup(name)
	if err != nil {
		if f := strings.Split(s.query("passwd", name), ":"); len(f) >= 4 {
			return &user.User{Username: f[0], Uid: f[2], Gid: f[3]}, nil
		}
	}
	return u, err
}

func (s nameService) lookupGroup(name string) (*user.Group, error) {
	g, err := user.LookupGroup(name)
	if err != nil {
		if f := strings.Split(s.query("group", name), ":"); len(f) >= 3 {
			return &user.Group{Name: f[0], Gid: f[2]}, nil
		}
	}
	return g, err
}

// groupIDs returns the ids of the groups of which u is a member.
func (s nameService) groupIDs(u *user.User) ([]string, error) {
	if ids, ok := strings.CutPrefix(s.query("initgroups", u.Username), u.Username); ok {
		return append(strings.Fields(ids), u.Gid), nil
	}
	return u.GroupIds()
}
