package configtest

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/weir-lb/weir/lb/dryrun"
)

// redactedRequests returns forms of r without the values of parameters, starting with the one that tells least about the client.
func (p *Replay) redactedRequests(r dryrun.Request, e *logEntry) (list []dryrun.Request) {
	r.URL = redactURL(r.URL)
	r.RouteOnly = false
	referer := ""
	if u, err := url.Parse(e.fields["http_referer"]); err == nil && u.Host != "" {
		referer = u.Scheme + "://" + u.Host + "/"
	}
	public := withHeader(withHeader(p.Header, "Origin", e.fields["http_origin"]), "X-Forwarded-Proto", e.fields["http_x_forwarded_proto"])
	withAgent := withHeader(public, "User-Agent", e.fields["http_user_agent"])
	for _, header := range [][]string{public, withAgent, withHeader(public, "Referer", referer), withHeader(withAgent, "Referer", referer)} {
		r.Header = header
		anonymous := r
		anonymous.Client = defaultClient
		list = append(list, anonymous, r)
	}
	return list
}

// encodedPathParam matches a path parameter whose semicolon a client has percent-encoded, and captures what precedes its value.
var encodedPathParam = regexp.MustCompile(`(?i)(%3B[\w.-]+(?:=|%3D))[^;]*`)

// redactURL removes the values of query and path parameters, and percent-encodes what is not printable ASCII.
func redactURL(text string) string {
	text, _, _ = strings.Cut(text, "#")
	text, query, _ := strings.Cut(text, "?")
	segments := strings.Split(text, "/")
	for i, segment := range segments {
		if name, params, ok := strings.Cut(segment, ";"); ok {
			segment = name + ";" + paramNames(params, ";")
		}
		segments[i] = encodedPathParam.ReplaceAllString(segment, "$1")
	}
	text = strings.Join(segments, "/")
	if names := paramNames(query, "&"); names != "" {
		text += "?" + names
	}
	var out strings.Builder
	for _, c := range []byte(text) {
		if c <= ' ' || c >= 0x7f {
			fmt.Fprintf(&out, "%%%02X", c)
		} else {
			out.WriteByte(c)
		}
	}
	return out.String()
}

// paramNames returns a list of parameters without their values. A parameter without a value is removed entirely, because it may be a token.
func paramNames(params, separator string) string {
	var names []string
	for param := range strings.SplitSeq(params, separator) {
		if name, value, _ := strings.Cut(param, "="); strings.Trim(value, "=") != "" {
			names = append(names, name+"=")
		}
	}
	return strings.Join(names, separator)
}
