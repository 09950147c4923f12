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

// Links are the settings of $secure_link by location. They are filled while a
// configuration is compiled; from then on nothing changes them.
type Links map[request.Site]*link

type link struct {
	value, hashed *variable.Text
	secret        []byte
}

// NewLinks adds $secure_link and $secure_link_expires to the table.
func NewLinks(t *variable.Table) Links {
	links := Links{}
	add := func(name string, get func(*link, *request.Request) ([]byte, bool)) {
		t.AddDerived(name, func(s variable.Source) ([]byte, bool) {
			r := s.(*request.Request)
			if l := links[r.Site]; l != nil {
				return get(l, r)
			}
			return nil, false
		})
	}
	add("secure_link", (*link).judge)
	add("secure_link_expires", func(l *link, r *request.Request) ([]byte, bool) {
		_, expires, ok := l.parts(r)
		return expires, ok && expires != nil
	})
	return links
}

// Add compiles the settings of a location.
func (l Links) Add(at request.Site, conf *config.SecureLink, t *variable.Table) error {
	if conf.Secret == "" && (conf.Link.IsZero() || conf.MD5.IsZero()) {
		return nil
	}
	x := &link{secret: []byte(conf.Secret)}
	var err error
	if x.value, err = variable.CompileConfig(t, conf.Link); err != nil {
		return err
	}
	if x.hashed, err = variable.CompileConfig(t, conf.MD5); err != nil {
		return err
	}
	l[at] = x
	return nil
}

// judge is $secure_link: "1" for a link that holds, "0" for one whose time is
// over, else nothing.
func (l *link) judge(r *request.Request) ([]byte, bool) {
	if len(l.secret) > 0 {
		return l.inPath(r)
	}
	value, expires, ok := l.parts(r)
	if !ok || len(value) > 24 {
		return nil, false
	}
	var hash [18]byte
	n, err := base64.RawURLEncoding.Decode(hash[:], bytes.TrimRight(value, "="))
	sum := md5.Sum(l.hashed.Value(r))
	if err != nil || subtle.ConstantTimeCompare(hash[:n], sum[:]) != 1 {
		return nil, false
	}
	if at, _ := strconv.ParseInt(string(expires), 10, 64); expires != nil && at < time.Now().Unix() {
		return textNo, true
	}
	return textYes, true
}

var textNo, textYes = []byte("0"), []byte("1")

// parts splits "hash" or "hash,time"; ok is false where the time is none.
func (l *link) parts(r *request.Request) (hash, expires []byte, ok bool) {
	hash, expires, timed := bytes.Cut(l.value.Value(r), []byte(","))
	if !timed {
		return hash, nil, true
	}
	at, err := strconv.ParseUint(string(expires), 10, 63)
	return hash, expires, err == nil && at > 0
}

// inPath is $secure_link of the older way, "/prefix/hash/link": the link.
func (l *link) inPath(r *request.Request) ([]byte, bool) {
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
