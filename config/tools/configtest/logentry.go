package configtest

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// logFields holds the values in a line of an access log, by variable. It lacks the variables that the format lacks.
type logFields map[string]string

// loggedHeaders are the request headers that are replayed if a log has them. None of them is a credential.
var loggedHeaders = []struct{ variable, name string }{
	{"http_user_agent", "User-Agent"},
	{"http_referer", "Referer"},
	{"http_origin", "Origin"},
	{"http_x_forwarded_proto", "X-Forwarded-Proto"},
}

// usedVariables is the set of variables that logFields.entry reads.
var usedVariables = setOf(`remote_addr http_x_forwarded_for http_x_real_ip scheme https ssl_protocol host http_host server_name server_port
	request request_method request_uri uri args query_string status upstream_addr upstream_status
	http_user_agent http_referer http_origin http_x_forwarded_proto`)

func setOf(words string) map[string]bool {
	set := map[string]bool{}
	for word := range strings.FieldsSeq(words) {
		set[word] = true
	}
	return set
}

func (f logFields) has(variable string) bool {
	_, ok := f[variable]
	return ok
}

// lacks returns the variables without which a line cannot be replayed, or "".
func (f logFields) lacks() string {
	var missing []string
	hasTarget := f.has("request_uri") || f.has("uri")
	switch {
	case f.has("request"):
	case !hasTarget && !f.has("request_method"):
		missing = append(missing, "$request")
	case !hasTarget:
		missing = append(missing, "$request_uri")
	case !f.has("request_method"):
		missing = append(missing, "$request_method")
	}
	if !f.has("status") {
		missing = append(missing, "$status")
	}
	return strings.Join(missing, " and ")
}

// responder tells who has answered a logged request.
type responder int

const (
	unknownResponder responder = iota
	byServer                   // nginx or weir itself
	byBackend
)

// logEntry is a logged request. What the log does not tell is empty.
type logEntry struct {
	Client             string
	Scheme, Host, Port string
	Method, Target     string
	Status             int
	Responder          responder
	Backend            string // the address of the last attempt

	fields logFields
}

func (f logFields) entry() logEntry {
	e := logEntry{Method: f["request_method"], Target: f["request_uri"], Port: f["server_port"], Scheme: f.scheme(), fields: f}
	e.Status, _ = strconv.Atoi(f["status"])
	e.Client = cmp.Or(f["remote_addr"], f["http_x_real_ip"], lastInList(f["http_x_forwarded_for"]))
	if words := strings.Split(f["request"], " "); len(words) == 3 {
		e.Method = words[0]
		e.Target = words[1]
	}
	if f.hasOnlyRewrittenURI() {
		e.Target = (&url.URL{Path: f["uri"], RawQuery: cmp.Or(f["args"], f["query_string"])}).String()
	}
	e.Host = cmp.Or(f["host"], f["http_host"])
	if i := strings.LastIndexByte(e.Host, ':'); i > strings.LastIndexByte(e.Host, ']') {
		e.Port = cmp.Or(e.Port, e.Host[i+1:])
		e.Host = e.Host[:i]
	}
	if name := f["server_name"]; e.Host == "" && !strings.HasPrefix(name, "~") {
		e.Host = strings.ReplaceAll(name, "*", "www")
	}
	e.Host = ascii.ToLower(e.Host)
	e.Backend = lastInList(f["upstream_addr"])
	switch {
	case e.Backend != "" || strings.ContainsAny(f["upstream_status"], "12345"):
		e.Responder = byBackend
	case f.has("upstream_addr") || f.has("upstream_status"):
		e.Responder = byServer
	}
	return e
}

func (f logFields) hasHost() bool { return f.has("host") || f.has("http_host") || f.has("server_name") }

// hasOnlyRewrittenURI reports whether $uri, which rewrites and internal redirects change, must stand for the client's URI.
func (f logFields) hasOnlyRewrittenURI() bool { return !f.has("request") && !f.has("request_uri") }

func (f logFields) scheme() string {
	switch {
	case f["scheme"] == "http", f["scheme"] == "https":
		return f["scheme"]
	case f["https"] != "" || f["ssl_protocol"] != "":
		return "https"
	case f.has("https") || f.has("ssl_protocol"):
		return "http"
	}
	return ""
}

func lastInList(list string) string { return list[strings.LastIndexAny(list, ", ")+1:] }

// isWellFormed reports whether the entry has a request that a test can express.
func (e *logEntry) isWellFormed() bool {
	isInvalid := func(c rune) bool { return c <= ' ' || c == 0x7f }
	hasValidHost := !strings.ContainsFunc(e.Host, isInvalid) && !strings.ContainsAny(e.Host, "/?#@")
	hasValidTarget := strings.HasPrefix(e.Target, "/") && !strings.ContainsFunc(e.Target, isInvalid)
	return isMethod(e.Method) && hasValidHost && hasValidTarget
}

// fileName returns the decoded last segment of the request's path.
func (e *logEntry) fileName() string {
	path, _, _ := strings.Cut(e.Target, "?")
	name, _ := url.PathUnescape(path[strings.LastIndexByte(path, '/')+1:])
	return name
}
