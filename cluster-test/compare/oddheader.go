package main

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// oddHeaders returns unusual response headers of applications. "|" separates lines, and LENGTH is the length of the body.
//
// If a value is not empty, nginx's application sends it in place of the key. That is needed where nginx passes on a line that
// Go's clients reject, and where Debian's nginx 1.22 passes on a repeated header of which later versions use the first.
func oddHeaders() map[string]string {
	return map[string]string{
		"X-A: 1|charset=utf-8": "X-A: 1",
		"X-A: 1|Word":          "X-A: 1",
		"X-A: 1|X(B): 2":       "X-A: 1",
		"X-A:1|X-B:   2  ":     "",
		"X-A: 1\r|X-B: 2":      "",
		"X-A:|X_B: 2|X.C: ä":   "",
		"X-A: 1|X-A: 2":        "",

		"Status: 200OK":            "Status: 200 OK",
		"Status: 404\tNot Here":    "Status: 404 Not Here",
		"Status: 403.1 Denied":     "Status: 403 Denied",
		"Status: 201|Status: 404":  "Status: 201",
		"Status: 404":              "",
		"Status:404 Not Found":     "",
		"Status: 299 Custom":       "",
		"Status: 204 No Content":   "",
		"Status: 304 Not Modified": "",

		"HTTP/1.0 404 Not Found":        "",
		"HTTP/2.0 201 Created":          "",
		"HTTP/1.1  201  Created":        "",
		"HTTP/1.1 200OK":                "",
		"X-A: 1|HTTP/1.1 404 Not Found": "",

		"Content-Type:":                                 "",
		"Content-type: text/plain;charset=UTF-8":        "",
		"Content-Type: a/first|Content-Type: a/b":       "Content-Type: a/first",
		"Content-Length:":                               "",
		"Content-Length: LENGTH":                        "",
		"Content-Length: 2":                             "",
		"Content-Length: LENGTH|Content-Length: LENGTH": "",
		"Transfer-Encoding: chunked":                    "",
		"Connection: close|Keep-Alive: timeout=5":       "",

		"Location:/x":                        "",
		"Location: x?a=b c":                  "",
		"Location:":                          "",
		"Location: /first|Location: /second": "Location: /first",
		"Status: 201 Created|Location: /x":   "",

		"Expires: 0|Expires: -1":         "Expires: 0",
		`ETag: "a"|ETag: "b"`:            `ETag: "a"`,
		"Server: first|Server: second":   "Server: first",
		"Last-Modified: never|ETag: a b": "",
		"Set-Cookie: a=1|Set-Cookie:b=2": "",

		"X-Accel-Redirect: /a/x.txt|Content-Type:":         "",
		"X-Accel-Redirect:/a/x.txt|Content-Length: 0":      "",
		"X-Accel-Redirect: /a/x.txt|Accept-Ranges: bytes":  "",
		"X-Accel-Redirect: /a/x.txt|X-Accel-Redirect: /no": "",
		"X-Accel-Redirect:":                                "",

		"X A: 1":    "", // an error, like the next two
		"X-A : 1":   "",
		"Status: x": "",
	}
}

// newOddResponse returns a response whose whole header is odd, a key of oddHeaders.
func newOddResponse(odd string) response {
	return response{status: 200, framing: "close", odd: odd, chunks: []string{"piece piece "}}
}

// oddLines returns the header lines of a.odd.
func (a *response) oddLines() []string {
	if a.odd == "" {
		return nil
	}
	length := strconv.Itoa(len(strings.Join(a.chunks, "")))
	return strings.Split(strings.ReplaceAll(a.odd, "LENGTH", length), "|")
}

// newOddHeaderTrial returns a case in which the application at addr sends each odd header once.
func newOddHeaderTrial(protocol, addr string, directives ...string) trial {
	location := &block{text: "location /", isBlock: true, fixed: true, children: slices.Concat(
		fixed(protocol+"_pass "+addr+";", protocol+"_hide_header Status;", "include PARAMS/"+protocol+"_params;"), fixed(directives...))}
	server := &block{text: "server", isBlock: true, fixed: true, children: append(
		fixed("listen PLAIN;", "listen SECURE ssl http2;", "ssl_certificate CERT;", "ssl_certificate_key KEY;", "location = /a/x.txt { }"), location)}
	http := &block{text: "http", isBlock: true, fixed: true, children: slices.Concat(httpSkeleton(), fixed(protocol+"_temp_path TEMP;"), []*block{server})}
	t := trial{conf: &block{isBlock: true, children: append(fixed("events { }"), http)}, removed: map[*block]bool{}}
	for _, odd := range slices.Sorted(maps.Keys(oddHeaders())) {
		t.requests = append(t.requests, &request{protocol: "plain", method: "GET", target: "/", host: "a", response: newOddResponse(odd)})
	}
	return t
}

// newOriginOddHeaderTrial is newOddHeaderTrial for origin, which unlike a real application sends every line verbatim.
func newOriginOddHeaderTrial(number uint64) trial {
	return newOddHeaderTrial(cgiProtocols()[number%3], "ORIGIN")
}
