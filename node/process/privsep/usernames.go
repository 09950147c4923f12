package privsep

import (
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	userNameTTL = time.Minute
	// userNameTimeout is short, because commands must work while a directory server is down.
	userNameTimeout = 2 * time.Second
	maxUserNames    = 1024
)

// UserNames looks up the names of users, also in directories such as LDAP, and caches them. The zero value is ready to use and
// safe for concurrent use.
type UserNames struct {
	mu      sync.Mutex
	lookups map[int]func() string
	expires time.Time
}

// Lookup returns the name of a user, or "uid N" if it has none.
func (n *UserNames) Lookup(uid int) string {
	n.mu.Lock()
	if now := time.Now(); now.After(n.expires) || len(n.lookups) >= maxUserNames {
		n.lookups = map[int]func() string{}
		n.expires = now.Add(userNameTTL)
	}
	if n.lookups[uid] == nil {
		n.lookups[uid] = sync.OnceValue(func() string { return nameService{getentPath}.userName(uid) })
	}
	lookup := n.lookups[uid]
	n.mu.Unlock()
	return lookup()
}

func (s nameService) userName(uid int) string {
	id := strconv.Itoa(uid)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	if name, _, found := strings.Cut(s.getent(userNameTimeout, "passwd", id), ":"); found {
		return name
	}
	return "uid " + id
}

// LookupGroupID returns the ID of a group, which may be in a directory such as LDAP.
func LookupGroupID(name string) (int, error) {
	group, err := nameService{getentPath}.lookupGroup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(group.Gid)
}
