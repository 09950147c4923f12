package main

import (
	"regexp"
	"slices"
	"strings"
)

// known gives the reason for a difference that is meant, and nothing for one that is not.
func known(d difference) string {
	for _, k := range []struct{ lines, reason string }{
		{"Accept-Ranges: bytes", "weir offers ranges where it cuts them itself, which is also where it caches"},
		{"Content-Length: 0 Transfer-Encoding: chunked", "weir tells the length of a page that has no body"},
	} {
		if d.what == "fields" && without(d.nginx, k.lines) == without(d.weir, k.lines) {
			return k.reason
		}
	}
	if d.request != nil && d.request.body != "" && d.nginx == "none" {
		return "nginx waits for a body that it has passed on already, before an X-Accel-Redirect"
	}
	if d.what == "upstream" && unconditional(d.nginx) == unconditional(d.weir) {
		return "weir asks for a head, or with the client's conditions, where the reply will not be stored, as by proxy_cache_min_uses"
	}
	if d.what == "upstream" && wholeParts(d.request, d.nginx) == wholeParts(d.request, d.weir) {
		return "weir requests the parts of a page uncompressed and whole; nginx passes on the client's Accept-Encoding, Range and conditions"
	}
	if d.what == "upstream" && withoutBody(d.nginx) == withoutBody(d.weir) {
		return "weir sends a body once, nginx also with what add_before_body and its kind ask for"
	}
	if d.what == "status" && d.nginx == "none" && slices.Contains(d.request.reply.fields, "Content-Encoding: gzip") {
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

// without takes lines out of a text, which are named as in "A: b C: d".
func without(text, lines string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(l string) bool { return l != "" && strings.Contains(lines, l) }), "\n")
}

// unconditional is a request to the upstream without the fields by which a client asks for less than all.
func unconditional(seen string) string {
	conditions := regexp.MustCompile(`(?m)^(Range|If-[A-Za-z-]+): .*\n`)
	return strings.ReplaceAll(conditions.ReplaceAllString(seen, ""), "HEAD /", "GET /")
}

// wholeParts is what an upstream saw, without the headers that weir keeps from SSI includes and add_before_body.
func wholeParts(q *request, seen string) string {
	requests := strings.Split(seen, "\n--\n")
	for i, r := range requests {
		if strings.HasPrefix(r, "GET ") && !strings.HasPrefix(r, "GET /auth") && !strings.HasPrefix(r, "GET "+q.target+" ") {
			requests[i] = regexp.MustCompile(`(?m)^Accept-Encoding: .*\n`).ReplaceAllString(unconditional(r), "")
		}
	}
	return strings.Join(requests, "\n--\n")
}

// withoutBody is what an upstream saw without the bodies of its GET requests.
func withoutBody(seen string) string {
	requests := strings.Split(seen, "\n--\n")
	for i, r := range requests {
		if strings.HasPrefix(r, "GET ") {
			requests[i] = regexp.MustCompile(`(?s)\nContent-Length: \d+|body: ".*`).ReplaceAllString(r, "")
		}
	}
	return strings.Join(requests, "\n--\n")
}

// judgedByWeir tells of a reply of which weir sent no more than the client asked for, and nginx all: one that a cache may
// not store, or a compressed file, of which nginx gives parts since 1.23.4.
func judgedByWeir(q *request, nginx, weir string) bool {
	asks := func(name string) bool {
		return slices.ContainsFunc(q.fields, func(f string) bool { return strings.HasPrefix(f, name) })
	}
	return nginx == "200" && slices.Contains([]string{"206", "304", "412", "416"}, weir) &&
		(asks("Range:") && asks("Accept-Encoding: gzip") || slices.ContainsFunc(q.reply.fields, func(f string) bool {
			return strings.HasPrefix(f, "Set-Cookie:") || strings.HasPrefix(f, "X-Accel-Expires: 0") || strings.HasPrefix(f, "Expires: Thu, 01 Jan 1970") ||
				strings.HasPrefix(f, "Cache-Control:") && !strings.Contains(f, "max-age=60")
		}))
}
