package configtest

import (
	"cmp"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/dryrun"
)

// verdict is how a result relates to the logged status. A larger one explains the log better.
type verdict int

const (
	different verdict = iota + 1
	skipped           // the status depends on something that the log lacks
	proxied           // a backend decides the status
	same
)

// trial is one way to replay a logged request.
type trial struct {
	entry   *logEntry
	origin  origin
	request dryrun.Request
	result  *dryrun.Result
	verdict verdict
}

// explains reports whether further trials at the same site are pointless. Redirects and refusals are more likely weir's own than a backend's.
func (t *trial) explains() bool {
	mayBeOwn := isRefusal(t.entry.Status) || t.entry.Status/100 == 3
	return t.verdict == same || (t.verdict == proxied && !mayBeOwn)
}

// mayHaveLostRule reports whether the logged status may be that of a rule, although weir now asks a backend.
func (t *trial) mayHaveLostRule() bool {
	isTypicalOfBackend := slices.Contains([]int{101, 201, 202, 207, 502, 504}, t.entry.Status)
	return t.verdict == proxied && t.entry.Responder != byBackend && !isTypicalOfBackend
}

// isSameSite reports whether two trials have reached one server, or the HTTP and HTTPS servers of one host.
func (t *trial) isSameSite(other *trial) bool {
	return t.result.ServerConf == other.result.ServerConf || (t.origin.host == other.origin.host && t.origin.scheme != other.origin.scheme)
}

// isSpecific reports whether the site has a location or a file for the request, and does not merely accept every path.
func (t *trial) isSpecific() bool {
	hasFile := t.result.File != "" && path.Base(t.result.File) == t.entry.fileName()
	return hasFile || !slices.Contains([]string{"", "/", "^~ /"}, t.result.FirstLocation)
}

// tryOrigins replays an entry at each origin where it may have arrived, and returns the best trial of each site.
func (p *Replay) tryOrigins(e *logEntry) (trials []trial, err error) {
	if !e.isWellFormed() {
		return nil, nil
	}
	origins, err := p.origins.find(e)
	if err != nil {
		return nil, err
	}
	isOneSite := e.Host == "" && p.URLs == nil
	if isOneSite {
		p.addAssumedURLs(origins)
	}
	client, _ := netip.ParseAddr(e.Client)
	r := dryrun.Request{Method: e.Method, Header: p.Header, Client: cmp.Or(client.WithZone(""), defaultClient), RouteOnly: true}
	for _, h := range loggedHeaders {
		r.Header = withHeader(r.Header, h.name, e.fields[h.variable])
	}
	for _, o := range origins {
		isExplained := slices.ContainsFunc(trials, func(t trial) bool {
			return t.explains() && (isOneSite || (t.origin.host == o.host && t.origin.scheme != o.scheme))
		})
		if isExplained {
			continue
		}
		r.URL = o.String() + e.Target
		t := p.tryWithCredentials(r, e)
		if t.result == nil {
			continue
		}
		t.origin = o
		p.skipIfFieldIsMissing(&t)
		i := slices.IndexFunc(trials, func(have trial) bool { return isOneSite || have.isSameSite(&t) })
		switch {
		case i < 0:
			trials = append(trials, t)
		case t.verdict > trials[i].verdict:
			trials[i] = t
		}
	}
	return trials, nil
}

// withHeader adds a header, unless it has no value or is already there.
func withHeader(header []string, name, value string) []string {
	hasName := func(line string) bool {
		have, _, _ := strings.Cut(line, ":")
		return ascii.EqualFold(have, name)
	}
	if value == "" || slices.ContainsFunc(header, hasName) || strings.ContainsAny(value, "\r\n\x00") {
		return header
	}
	return append(slices.Clip(header), name+": "+value)
}

// skipIfFieldIsMissing excuses a status that the site derives from a variable which the log lacks.
func (p *Replay) skipIfFieldIsMissing(t *trial) {
	if t.verdict != different && !t.mayHaveLostRule() {
		return
	}
	for _, name := range clientVariables {
		if t.entry.fields.has(name) || (name == "remote_addr" && t.entry.Client != "") {
			continue
		}
		statuses := p.sites.get(t.result.ServerConf).statuses[name]
		if slices.Contains(statuses, t.entry.Status) || slices.Contains(statuses, t.result.Status) {
			t.verdict = skipped
			p.addMissingField(name)
		}
	}
}

// tryWithCredentials replays a request. A log has no credentials, so it tries them as missing and as valid.
func (p *Replay) tryWithCredentials(r dryrun.Request, e *logEntry) trial {
	t := p.try(r, e)
	if t.result == nil || t.verdict == same {
		return t
	}
	if t.result.ChecksCredentials {
		r.Authenticated = true
		t = p.try(r, e)
		mayDependOnUser := isRefusal(e.Status) || isRefusal(t.result.Status) || e.Status == http.StatusFound
		if t.verdict == different && mayDependOnUser {
			t.verdict = skipped
		}
	}
	if !t.explains() && t.result.Subrequest != nil {
		for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
			r.SubrequestReply.Status = status
			if refused := p.try(r, e); refused.verdict == same {
				return refused
			}
		}
	}
	return t
}

// try returns a zero trial if the URL is invalid.
func (p *Replay) try(r dryrun.Request, e *logEntry) trial {
	result, err := p.sandbox.Do(&r)
	if err != nil {
		return trial{}
	}
	return trial{entry: e, request: r, result: result, verdict: judge(result, e)}
}

// statusNoResponse is logged for "return 444", and never comes from a backend.
const statusNoResponse = 444

func judge(r *dryrun.Result, e *logEntry) verdict {
	logged := e.Status
	hasSameStatus := r.Status == logged || r.Status == unconditionalStatus(logged)
	hasOtherResponder := hasOtherResponder(r, e)
	switch {
	case r.Status == 0 && r.ServerLine != 0, logged < 100:
		return skipped
	case hasSameStatus && !hasOtherResponder:
		return same
	case slices.Contains([]int{400, 408, 411, 413, 414, 494, 495, 496, 497, 499, 505}, logged), slices.Contains(r.LimitStatuses, logged):
		return skipped
	case isProxied(r) && logged != statusNoResponse && !hasOtherResponder:
		return proxied
	}
	return different
}

// hasOtherResponder reports whether the log shows a backend where weir has none, or the reverse.
func hasOtherResponder(r *dryrun.Result, e *logEntry) bool {
	switch e.Responder {
	case byBackend:
		return r.Backend == nil
	case byServer:
		mayHaveFailedEarly := slices.Contains([]int{500, 502, 504}, e.Status) // as when a name does not resolve
		return isProxied(r) && !r.UsesCache && !mayHaveFailedEarly
	}
	return false
}

// unconditionalStatus returns the status that a request would have had without its conditional and Range headers.
func unconditionalStatus(logged int) int {
	if slices.Contains([]int{206, 304, 412, 416}, logged) {
		return http.StatusOK
	}
	return logged
}

// isProxied reports whether the status is that of the stand-in. It is not if the backend only serves an error page.
func isProxied(r *dryrun.Result) bool { return r.Backend != nil && r.Status == http.StatusOK }

func isRefusal(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}
