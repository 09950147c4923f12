package access

import (
	"bytes"
	"crypto/md5"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// SecureLinksByLocation holds the $secure_link settings of each location. It is read-only once the configuration is compiled.
type SecureLinksByLocation map[request.Location]*secureLink

type secureLink struct {
	linkTemplate, md5Template *variable.Template
	secret                    []byte
}

// NewSecureLinks registers $secure_link and $secure_link_expires.
func NewSecureLinks(t *variable.Table) SecureLinksByLocation {
	links := SecureLinksByLocation{}
	add := func(name string, get func(*secureLink, *request.Request) ([]byte, bool)) {
		t.AddCachedWithCycleGuard(name, func(s variable.Source) ([]byte, bool) {
			r := s.(*request.Request)
			if l := links[r.Location]; l != nil {
				return get(l, r)
			}
			return nil, false
		})
	}
	add("secure_link", (*secureLink).verify)
	add("secure_link_expires", func(l *secureLink, r *request.Request) ([]byte, bool) {
		_, expires, ok := l.parseHashAndExpiry(r)
		return expires, ok && expires != nil
	})
	return links
}

// Add compiles the settings of a location.
func (l SecureLinksByLocation) Add(at request.Location, conf *config.SecureLink, t *variable.Table) error {
	if conf.Secret == "" && (conf.Link.IsZero() || conf.MD5.IsZero()) {
		return nil
	}
	x := &secureLink{secret: []byte(conf.Secret)}
	var err error
	x.linkTemplate, err = variable.CompileConfig(t, conf.Link)
	if err != nil {
		return err
	}
	x.md5Template, err = variable.CompileConfig(t, conf.MD5)
	if err != nil {
		return err
	}
	l[at] = x
	return nil
}

// verify returns $secure_link: "1" for a valid link, "0" for an expired one, and no value otherwise.
func (l *secureLink) verify(r *request.Request) ([]byte, bool) {
	if len(l.secret) > 0 {
		return l.verifyPathHash(r)
	}
	value, expires, ok := l.parseHashAndExpiry(r)
	if !ok || len(value) > 24 {
		return nil, false
	}
	var hash [18]byte
	n, err := base64.RawURLEncoding.Decode(hash[:], bytes.TrimRight(value, "="))
	sum := md5.Sum(l.md5Template.Value(r))
	if err != nil || subtle.ConstantTimeCompare(hash[:n], sum[:]) != 1 {
		return nil, false
	}
	if at, _ := strconv.ParseInt(string(expires), 10, 64); expires != nil && at < time.Now().Unix() {
		return zeroDigitBytes, true
	}
	return oneDigitBytes, true
}

var zeroDigitBytes, oneDigitBytes = []byte("0"), []byte("1")

// parseHashAndExpiry splits "hash" or "hash,time". ok is false if the time is invalid.
func (l *secureLink) parseHashAndExpiry(r *request.Request) (hash, expires []byte, ok bool) {
	hash, expires, hasExpiry := bytes.Cut(l.linkTemplate.Value(r), []byte(","))
	if !hasExpiry {
		return hash, nil, true
	}
	at, err := strconv.ParseUint(string(expires), 10, 63)
	return hash, expires, err == nil && at > 0
}

// verifyPathHash implements secure_link_secret. For "/prefix/hash/link" with a valid hash, it returns the link.
func (l *secureLink) verifyPathHash(r *request.Request) ([]byte, bool) {
	_, rest, _ := bytes.Cut(r.URI()[min(1, len(r.URI())):], []byte("/"))
	text, to, _ := bytes.Cut(rest, []byte("/"))
	var hash [md5.Size]byte
	if len(text) != 2*len(hash) || len(to) == 0 {
		return nil, false
	}
	if _, err := hex.Decode(hash[:], text); err != nil {
		return nil, false
	}
	h := md5.New()
	h.Write(to)
	h.Write(l.secret)
	if subtle.ConstantTimeCompare(hash[:], h.Sum(nil)) != 1 {
		return nil, false
	}
	return to, true
}
