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

// FileCache is a cache of parsed htpasswd files.
type FileCache = filecache.Cache[*Users]

// NewFileCache returns an empty cache. report is called for each invalid line.
func NewFileCache(report func(error)) *FileCache {
	v := newVerifier(max(runtime.GOMAXPROCS(0)/2, 1))
	return filecache.NewCache(func(name string, text []byte) (*Users, error) {
		return v.parse(text, func(line int, err error) { report(fmt.Errorf("%s:%d: %w", name, line, err)) })
	})
}

// Users is a parsed htpasswd file.
type Users struct {
	verifier *passwordVerifier
	byName   map[string]*user
}

type user struct {
	passwordHash
	// lastPasswordDigest is the digest of the last correct password, so that a slow hash is computed once per client instead
	// of once per request.
	lastPasswordDigest atomic.Pointer[digest]
}

type digest = [sha256.Size]byte

// passwordVerifier holds what all htpasswd files share: the salt for cached password digests and the limit on
// concurrent slow hashes.
type passwordVerifier struct {
	salt        digest
	slowHashSem chan struct{} // limits how many slow hashes are computed concurrently
}

func newVerifier(slots int) *passwordVerifier {
	v := &passwordVerifier{slowHashSem: make(chan struct{}, slots)}
	rand.Read(v.salt[:]) // rand.Read never returns an error.
	return v
}

// parse parses lines of the form "name:hash" or "name:hash:comment". It ignores empty lines and lines that start with
// #. The first line for a name wins. report is called for each invalid line.
func (v *passwordVerifier) parse(text []byte, report func(line int, err error)) (*Users, error) {
	plain := config.NormalizeFileText(text)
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
			report(n, errors.New(`ignoring line without a colon: want USER:HASH, as written by "htpasswd"`))
			continue
		}
		if u.byName[name] != nil {
			continue
		}
		secret, _, _ := strings.Cut(rest, ":")
		h, err := parseHash(secret)
		if err != nil {
			h.matches = func([]byte) bool { return false }
			report(n, fmt.Errorf(`the password of user "%s" is %w: the user cannot log in; set the password with "htpasswd"`, name, err))
		}
		u.byName[name] = &user{passwordHash: h}
	}
	return u, nil
}

// Has reports whether the user exists.
func (u *Users) Has(name []byte) bool { return u.byName[string(name)] != nil }

// IsCheapToCheck reports whether CheckPassword would compute no slow hash.
func (u *Users) IsCheapToCheck(name, password []byte) bool {
	x := u.byName[string(name)]
	if x == nil || !x.isExpensiveToCompute {
		return true
	}
	sum := u.verifier.digest(password)
	return x.isPasswordCached(&sum)
}

// CheckPassword reports whether password is correct for the user. It may wait for the limit on concurrent slow hashes, but not
// if the hash is fast or the password is cached.
func (u *Users) CheckPassword(name, password []byte) bool {
	x := u.byName[string(name)]
	switch {
	case x == nil:
		return false
	case !x.isExpensiveToCompute:
		return x.matches(password)
	}
	sum := u.verifier.digest(password)
	if x.isPasswordCached(&sum) {
		return true
	}
	u.verifier.slowHashSem <- struct{}{}
	defer func() { <-u.verifier.slowHashSem }()
	if x.isPasswordCached(&sum) { // another request verified this password while this one waited for the semaphore
		return true
	}
	ok := x.matches(password)
	if ok {
		verified := sum // store a copy, so that sum does not escape to the heap on every call
		x.lastPasswordDigest.Store(&verified)
	}
	return ok
}

func (x *user) isPasswordCached(sum *digest) bool {
	verified := x.lastPasswordDigest.Load()
	return verified != nil && subtle.ConstantTimeCompare(verified[:], sum[:]) == 1
}

func (v *passwordVerifier) digest(password []byte) digest {
	var buf [256]byte
	return sha256.Sum256(append(append(buf[:0], v.salt[:]...), password...))
}
