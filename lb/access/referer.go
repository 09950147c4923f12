package access

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Referers holds the $invalid_referer settings of each location. It is read-only once the configuration is compiled.
type Referers map[request.Location]*refererRules

type refererRules struct {
	none, blocked bool
	hosts         variable.HostMap[string] // values are path prefixes
	regexes       []refererRegex
}

type refererRegex struct {
	*variable.Regex
	hostOnly bool
}

// NewReferers registers $invalid_referer, which is empty for an allowed referer and "1" otherwise.
func NewReferers(t *variable.Table) Referers {
	all := Referers{}
	t.AddDerived("invalid_referer", func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		if x := all[r.Location]; x == nil || x.isValid(r) {
			return nil, true
		}
		return textYes, true
	})
	return all
}

// Add compiles the settings of a location.
func (l Referers) Add(loc request.Location, conf *config.Referers) error {
	if len(conf.Pages) == 0 {
		return nil
	}
	x := &refererRules{none: conf.None, blocked: conf.Blocked}
	for _, p := range conf.Pages {
		if p.Regex == nil {
			if !x.hosts.Add(p.Host, p.Path) {
				return p.Pos.Errorf("conflicting parameter %q", p.Host)
			}
			continue
		}
		re, err := variable.CompileRegex(nil, *p.Regex)
		if err != nil {
			return err
		}
		x.regexes = append(x.regexes, refererRegex{re, p.HostOnly})
	}
	l[loc] = x
	return nil
}

func (x *refererRules) isValid(r *request.Request) bool {
	page, ok := r.Header.Get(request.HeaderReferer)
	if !ok {
		return x.none
	}
	scheme, page, ok := bytes.Cut(page, []byte("://"))
	if !ok || !request.EqualFold(scheme, []byte("http")) && !request.EqualFold(scheme, []byte("https")) {
		return x.blocked
	}
	end := bytes.IndexAny(page, "/:")
	if end < 0 {
		end = len(page)
	}
	host := r.Arena().Copy(page[:end])
	for i, c := range host {
		if 'A' <= c && c <= 'Z' {
			host[i] = c | 0x20
		}
	}
	if path, ok := x.hosts.Find(host); ok {
		slash := max(bytes.IndexByte(page, '/'), 0)
		return path == "" || bytes.HasPrefix(page[slash:], []byte(path))
	}
	for _, re := range x.regexes {
		page := page
		if re.hostOnly {
			page = host
		}
		if re.Test(r, page) {
			return true
		}
	}
	return false
}
