package logredact

import (
	"cmp"
	"strings"
	"testing"
)

func showAll(string) bool { return true }

func TestMessage(t *testing.T) {
	for _, c := range []struct{ message, withNames, without string }{ // an empty result equals the previous column
		{message: "connect() failed (111: Connection refused) while connecting to upstream"},
		{message: `upstream sent "Content-Length" and "Transfer-Encoding" headers at the same time`},
		{message: `upstream sent HTTP/1.0 response with "Transfer-Encoding" header`},
		{message: `limiting requests, excess: 1.000 by zone "api"`},
		{`upstream sent invalid "Content-Length" header: "x" while reading`, `upstream sent invalid "Content-Length" header: "…" while reading`, ""},
		{`FastCGI sent in stderr: "a "b" c" while reading`, `FastCGI sent in stderr: "…" while reading`, ""},
		{`user "alice": password mismatch`, `user "…": password mismatch`, ""},
		{`cut off: "value`, `cut off: "…"`, ""},
		{`cycle while processing "/a?key=1"`, `cycle while processing "/a?…"`, `cycle while processing "…"`},
		{`open() "/srv/a" failed (5: Input/output error)`, "", `open() "…" failed (5: Input/output error)`},
		{`a.example could not be resolved (3: Host not found)`, "", `… could not be resolved (3: Host not found)`},
		{`no resolver defined to resolve a.example`, "", `no resolver defined to resolve …`},
		{`proxy_store: open /srv/a b: denied`, "", `proxy_store: open …: denied`},
		{`OIDC provider "sso": GET https://u:p@a.example/: status 500`, `OIDC provider "sso": GET …: status 500`, ""},
	} {
		got := Message(c.message, showAll)
		if want := cmp.Or(c.withNames, c.message); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if got, want := Message(got, nil), cmp.Or(c.without, got); got != want {
			t.Errorf("without names: got %s, want %s", got, want)
		}
	}
}

func FuzzQuotedValueIsHidden(f *testing.F) {
	f.Add(`Content-Length" `, ` zone "a`)
	f.Add(`" open() "`, `" could not be resolved`)
	f.Fuzz(func(t *testing.T, before, after string) {
		for _, start := range []string{"FastCGI sent in stderr: ", `upstream sent invalid "Content-Length" header: `} {
			if got := Message(start+`"`+before+"SECRET"+after+`" while reading`, showAll); strings.Contains(got, "SECRET") {
				t.Errorf("got %q", got)
			}
		}
		if got := Message(before, showAll); len(got) > maxMessageLen {
			t.Errorf("got %d bytes", len(got))
		}
	})
}
