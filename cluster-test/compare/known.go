package main

import (
	"regexp"
	"slices"
	"strings"
)

// knownReason returns the reason for an intentional difference, or "" if d is unexpected.
func knownReason(d difference) string {
	for _, k := range []struct{ lines, reason string }{
		{"Accept-Ranges: bytes", "weir offers ranges where it cuts them itself, which is also where it caches"},
		{"Content-Length: 0 Transfer-Encoding: chunked", "weir tells the length of a page that has no body"},
	} {
		if d.what == "fields" && withoutLines(d.nginx, k.lines) == withoutLines(d.weir, k.lines) {
			return k.reason
		}
	}
	if d.request != nil && d.request.body != "" && d.nginx == "none" {
		return "nginx waits for a body that it has passed on already, before an X-Accel-Redirect"
	}
	if d.what == "upstream" && withoutConditionals(d.nginx) == withoutConditionals(d.weir) {
		return "weir asks for a head, or with the client's conditions, where the reply will not be stored, as by proxy_cache_min_uses"
	}
	if d.what == "upstream" && normalizeSubrequests(d.request, d.nginx) == normalizeSubrequests(d.request, d.weir) {
		return "weir requests the parts of a page uncompressed and whole; nginx passes on the client's Accept-Encoding, Range and conditions"
	}
	if d.what == "upstream" && withoutBody(d.nginx) == withoutBody(d.weir) {
		return "weir sends a body once, nginx also with what add_before_body and its kind ask for"
	}
	if d.what == "status" && d.nginx == "none" && slices.Contains(d.request.response.headers, "Content-Encoding: gzip") {
		return "weir may have sent the head when gunzip finds that a body is none of gzip's"
	}
	for _, k := range []struct{ what, nginx, weir, reason string }{
		{"piece held back", "true", "false", "weir passes on what has come; nginx fills a buffer first unless the reply is chunked"},
		{"upstream", `Content-Length: \d+\nFraming: \n`, `\nFraming: chunked`, "nginx tells the length of a chunked body that has come whole"},
		{"fields", `Accept-Ranges: bytes \| bytes`, `Accept-Ranges: bytes(\n|$)`, "a field that means the same twice"},
		{"fields", `Expires: .* \| `, `Expires: [^|]*\n`, "nginx repeats a field that comes with X-Accel-Redirect and is set again"},
		{"fields", `Content-Type: (text/html|image/gif); charset=utf-8(\n|$)`, `Content-Type: (text/html|image/gif)(\n|$)`, "weir's own pages and pictures have no charset, also after X-Accel-Redirect"},
		{"fields", `trailer X-Trailer: .* \| `, `trailer X-Trailer: [^|]*$`, "nginx repeats a trailer behind add_after_body"},
		{"fields", `X-Own: 200`, `X-Own: 206`, "nginx adds fields before it cuts a part"},
		{"upstream", `body: ""$`, `(?s)Content-Length: 25000\n.*body: "body`, "weir tells $request_body also where nginx has it in a file"},
		{"end", "no answer in time", "the connection ended", "return 444 over HTTP/2 leaves nginx's client waiting"},
	} {
		if d.what == k.what && regexp.MustCompile(k.nginx).MatchString(d.nginx) && regexp.MustCompile(k.weir).MatchString(d.weir) {
			return k.reason
		}
	}
	return ""
}

// withoutLines removes from text the lines listed in lines, as in "A: b C: d".
func withoutLines(text, lines string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(l string) bool { return l != "" && strings.Contains(lines, l) }), "\n")
}

// withoutConditionals removes Range and If-* headers from upstream requests and turns HEAD into GET.
func withoutConditionals(seen string) string {
	conditions := regexp.MustCompile(`(?m)^(Range|If-[A-Za-z-]+): .*\n`)
	return strings.ReplaceAll(conditions.ReplaceAllString(seen, ""), "HEAD /", "GET /")
}

// normalizeSubrequests removes from upstream requests the headers that weir does not pass to SSI includes and
// add_before_body.
func normalizeSubrequests(q *request, seen string) string {
	requests := strings.Split(seen, "\n--\n")
	for i, r := range requests {
		if strings.HasPrefix(r, "GET ") && !strings.HasPrefix(r, "GET /auth") && !strings.HasPrefix(r, "GET "+q.target+" ") {
			requests[i] = regexp.MustCompile(`(?m)^Accept-Encoding: .*\n`).ReplaceAllString(withoutConditionals(r), "")
		}
	}
	return strings.Join(requests, "\n--\n")
}

// withoutBody removes the bodies of upstream GET requests.
func withoutBody(seen string) string {
	requests := strings.Split(seen, "\n--\n")
	for i, r := range requests {
		if strings.HasPrefix(r, "GET ") {
			requests[i] = regexp.MustCompile(`(?s)\nContent-Length: \d+|body: ".*`).ReplaceAllString(r, "")
		}
	}
	return strings.Join(requests, "\n--\n")
}

// onlyWeirAppliedConditions reports whether weir honored a Range or conditional header where nginx sent the full
// response. This happens for uncacheable responses, and for precompressed files, for which nginx supports ranges since
// 1.23.4.
func onlyWeirAppliedConditions(q *request, nginx, weir string) bool {
	hasHeader := func(name string) bool {
		return slices.ContainsFunc(q.headers, func(f string) bool { return strings.HasPrefix(f, name) })
	}
	return nginx == "200" && slices.Contains([]string{"206", "304", "412", "416"}, weir) &&
		(hasHeader("Range:") && hasHeader("Accept-Encoding: gzip") || slices.ContainsFunc(q.response.headers, func(f string) bool {
			return strings.HasPrefix(f, "Set-Cookie:") || strings.HasPrefix(f, "X-Accel-Expires: 0") || strings.HasPrefix(f, "Expires: Thu, 01 Jan 1970") ||
				strings.HasPrefix(f, "Cache-Control:") && !strings.Contains(f, "max-age=60")
		}))
}
