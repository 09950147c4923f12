package access

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// RefererRulesByLocation holds the $invalid_referer settings of each location. It is read-only once the configuration is compiled.
type RefererRulesByLocation map[request.Location]*refererRules

type refererRules struct {
	allowMissing, allowWithoutScheme bool
	hosts                            variable.HostMap[string] // maps each allowed referer host to its required path prefix
	regexes                          []refererRegex
}

type refererRegex struct {
	*variable.Regex
	hostOnly bool
}

// NewRefererRules registers $invalid_referer, which is empty for an allowed referer and "1" otherwise.
func NewRefererRules(t *variable.Table) RefererRulesByLocation {
	all := RefererRulesByLocation{}
	t.AddCachedWithCycleGuard("invalid_referer", func(s variable.Source) ([]byte, bool) {
		r := s.(*request.Request)
		if x := all[r.Location]; x == nil || x.isValid(r) {
			return nil, true
		}
		return oneDigitBytes, true
	})
	return all
}

// Add compiles the settings of a location.
func (l RefererRulesByLocation) Add(loc request.Location, conf *config.Referers) error {
	if len(conf.Pages) == 0 {
		return nil
	}
	x := &refererRules{allowMissing: conf.None, allowWithoutScheme: conf.Blocked}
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
		return x.allowMissing
	}
	scheme, page, ok := bytes.Cut(page, []byte("://"))
	if !ok || (!request.EqualFold(scheme, "http") && !request.EqualFold(scheme, "https")) {
		return x.allowWithoutScheme
	}
	end := bytes.IndexAny(page, "/:")
	if end < 0 {
		end = len(page)
	}
	host := r.Arena().Copy(page[:end])
	for i, c := range host {
		host[i] = ascii.LowerByte(c)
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
		if re.MatchWithoutCaptures(r, page) {
			return true
		}
	}
	return false
}
