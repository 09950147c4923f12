package configtest

import (
	"maps"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func testFormat(text string, escape config.LogEscapeMode) *logFormat {
	return compileLogFormat(&config.LogFormat{Format: config.Text{Value: text}, Escape: escape})
}

func TestLogFormatSplitsValues(t *testing.T) {
	for _, c := range []struct {
		format, line string
		want         logFields // nil if the line does not match
	}{
		{`"$http_user_agent" $status`, `"a\x22\\\u00e9\/\"" 200`, logFields{"http_user_agent": `a"\é/"`, "status": "200"}},
		{`$host:$server_port ${STATUS}`, `[::1]:81 200`, logFields{"host": "[::1]", "server_port": "81", "status": "200"}},
		{`$upstream_addr $upstream_status`, `a, b : c 502, 200 : 200`, logFields{"upstream_addr": "a, b : c", "upstream_status": "502, 200 : 200"}},
		{`$uri$is_args$args $status`, `/a- 200`, logFields{"uri": "/a", "args": "", "status": "200"}},
		{`$uri$is_args$args $status`, `/a?b=c 200`, logFields{"uri": "/a", "args": "b=c", "status": "200"}},
		{`$remote_addr "$http_referer"`, `::1 "a" "b"`, nil},
		{`$remote_addr $status`, `a 200`, nil},
		{strings.Repeat("$a ", 30) + "$status", strings.Repeat("a ", 1000), nil}, // exponential without the limit
	} {
		if got, _ := testFormat(c.format, config.EscapeDefault).match(c.line); !maps.Equal(got, c.want) {
			t.Errorf("%.40s: %.40s has %q, want %q", c.format, c.line, got, c.want)
		}
	}
}

func TestJSONLineHasOnlyItsOwnMembers(t *testing.T) {
	got, _ := parseJSON([]byte(`{"status" : 200, "a":{"status":502,"b":["host",1]}, "c":"\":{", "host":null, "request":"GET \/"}`))
	if want := (logFields{"status": "200", "request": "GET /"}); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzLogFormat(f *testing.F) {
	f.Add(`$remote_addr [$time_local] "$request" $status "$http_user_agent"`, `::1 [t] "GET /?a HTTP/1.1" 200 "\x22\u00e9"`, false)
	f.Add(`$request_method $host$uri$is_args$args ${status} $upstream_addr`, `GET a:1/b?c 200 a, b`, true)
	f.Fuzz(func(t *testing.T, format, line string, isRaw bool) {
		escape := config.EscapeDefault
		if isRaw {
			escape = config.EscapeNone
		}
		fields, ok := testFormat(format, escape).match(line)
		if e := fields.entry(); ok && e.isWellFormed() {
			request := e.Method + " " + redactURL("http://"+e.Host+e.Target)
			if tests, problems := Parse("f", []byte(request+"\nstatus 200")); len(request) < maxURLSize && len(tests) != 1 {
				t.Fatalf("%q: %v", request, problems)
			}
		}
	})
}
