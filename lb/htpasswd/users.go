package htpasswd

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/filecache"
)

// Files is a cache of parsed htpasswd files.
type Files = filecache.Cache[*Users]

// NewFiles returns an empty cache. report is called for each invalid line.
func NewFiles(report func(error)) *Files {
	v := newVerifier(max(runtime.GOMAXPROCS(0)/2, 1))
	return filecache.NewCache(func(name string, text []byte) (*Users, error) {
		return v.parse(text, func(line int, err error) { report(fmt.Errorf("%s:%d: %w", name, line, err)) })
	})
}

// Users is a parsed htpasswd file.
type Users struct {
	verifier *verifier
	byName   map[string]*user
}

type user struct {
	hash
	// lastVerified is the digest of the last correct password, so that a slow hash is computed once per client instead
	// of once per request.
	lastVerified atomic.Pointer[digest]
}

type digest = [sha256.Size]byte

// verifier holds the state shared by all files.
type verifier struct {
	salt  digest
	slots chan struct{} // semaphore that limits concurrent slow hashes
}

func newVerifier(slots int) *verifier {
	v := &verifier{slots: make(chan struct{}, slots)}
	rand.Read(v.salt[:]) // never fails
	return v
}

// parse parses lines of the form "name:hash" or "name:hash:comment". It ignores empty lines and lines that start with
// #. The first line for a name wins. report is called for each invalid line.
func (v *verifier) parse(text []byte, report func(line int, err error)) (*Users, error) {
	plain, err := config.PlainText(text)
	if err != nil {
		return nil, err
	}
	u := &Users{verifier: v, byName: map[string]*user{}}
	n := 0
	for line := range strings.Lines(string(plain)) {
		n++
		line = strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t")
		if line == "" || line[0] == '#' {
			continue
		}
		name, rest, ok := strings.Cut(line, ":")
		if !ok {
			report(n, errors.New(`the line has no colon, and so no password: nobody can log in by it; "htpasswd" writes such lines`))
			continue
		}
		if u.byName[name] != nil {
			continue
		}
		secret, _, _ := strings.Cut(rest, ":")
		h, err := parseHash(secret)
		if err != nil {
			h.matches = func([]byte) bool { return false }
			report(n, fmt.Errorf(`the password of user "%s" is %w: the user cannot log in; "htpasswd" makes a hash`, name, err))
		}
		u.byName[name] = &user{hash: h}
	}
	return u, nil
}

// Has reports whether the user exists.
func (u *Users) Has(name []byte) bool { return u.byName[string(name)] != nil }

// Match reports whether password is correct for the user. Slow hashes have a concurrency limit; calls that need none
// never wait.
func (u *Users) Match(name, password []byte) bool {
	x := u.byName[string(name)]
	switch {
	case x == nil:
		return false
	case !x.slow:
		return x.matches(password)
	}
	sum := u.verifier.digest(password)
	if x.isCached(&sum) {
		return true
	}
	u.verifier.slots <- struct{}{}
	defer func() { <-u.verifier.slots }()
	if x.isCached(&sum) { // another request verified it while we waited
		return true
	}
	ok := x.matches(password)
	if ok {
		verified := sum // copy, so that only this path allocates
		x.lastVerified.Store(&verified)
	}
	return ok
}

func (x *user) isCached(sum *digest) bool {
	verified := x.lastVerified.Load()
	return verified != nil && subtle.ConstantTimeCompare(verified[:], sum[:]) == 1
}

func (v *verifier) digest(password []byte) digest {
	var buf [256]byte
	return sha256.Sum256(append(append(buf[:0], v.salt[:]...), password...))
}
