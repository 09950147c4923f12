package access

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Referers are the settings of $invalid_referer by location. They are filled
// while a configuration is compiled; from then on nothing changes them.
type Referers map[request.Site]*referers

type referers struct {
	none, blocked bool
	hosts         variable.Hostnames[string] // with the head of the path
	regexes       []refererRegex
}

type refererRegex struct {
	*variable.Regex
	hostOnly bool
}

// NewReferers adds $invalid_referer to the table, which is empty for a page
// from which links are welcome, and else "1".
func NewReferers(t *variable.Table) Referers {
	all := Referers{}
	t.AddDerived("invalid_referer", func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		if x := all[r.Site]; x == nil || x.welcome(r) {
			return nil, true
		}
		return textYes, true
	})
	return all
}

// Add compiles the settings of a location.
func (l Referers) Add(at request.Site, conf *config.Referers) error {
	if len(conf.Pages) == 0 {
		return nil
	}
	x := &referers{none: conf.None, blocked: conf.Blocked}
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
	l[at] = x
	return nil
}

func (x *referers) welcome(r *request.Request) bool {
	page, ok := r.Head.Get(request.FieldReferer)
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
