package configlint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/lbtest"
)

// TestRuleExamples checks the reference against the rules, and serves each of its examples before and after the fix.
func TestRuleExamples(t *testing.T) {
	t.Parallel()
	cases := map[string]struct{ path, header, symptom, fixed string }{
		"allow-without-deny":      {"/admin/x.css", "", "private", "403"},
		"unreachable-access-rule": {"/", "", "Forbidden", "home page"},
		"access-rules-dropped":    {"/admin/x.css", "", "private", "403"},
		"satisfy-any-allow-all":   {"/", "", "home page", "401"},
		"return-bypasses-access":  {"/version", "", "\n1.4", "403"},
		"regex-overrides-prefix":  {"/admin/x.css", "", "private", "403"},
		"real-ip-from-anyone":     {"/", "X-Real-IP: 192.0.2.1", "home page", "403"},
		"alias-traversal":         {"/img../secret.txt", "", "is outside the root directory", "404"},
		"proxy-pass-traversal":    {"/api../admin", "", "GET /v1/../admin", "404"},
		"slash-mismatch":          {"/api/users", "", "GET /v1users", "GET /v1/users"},
		"proxy-pass-drops-path":   {"/api/users", "", "GET / ", "GET /users"},
		"system-root":             {"DIR/secret.txt", "", "private", "404"},
		"if-skips-try-files":      {"/page?debug=1", "", "Not Found", "home page"},
		"add-header-dropped":      {"/", "", "", "X-Frame-Options"},
		"proxy-header-dropped":    {"/", "X-Forwarded-Proto: forged", "forged", "X-Forwarded-Proto: http"},
		"duplicate-content-type":  {"/version", "", "text/plain", "application/json"},
		"cached-set-cookie":       {"/", "", "session=first", "200"},
		"unanchored-origin":       {"/", "Origin: https://example.com.other.test", "Allow-Origin", "home page"},
		"decoded-uri":             {"/a%3Fb", "", "/a?b", "/a%3Fb"},
		"redirect-without-scheme": {"/", "", "Location: www.", "Location: https://www."},
		"client-chooses-backend":  {"/?to=PRIVATE", "", "private", "GET /"},
		"missing-resolver":        {"/", "", "Bad Gateway", "GET /"},
		"error-log-off":           {"/", "", "file named off", "home page"},
	}
	page, err := os.ReadFile("../../../docs/reference/lint.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := regexp.MustCompile("(?s)\n### (\\S+)\n.*?```diff\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if !slices.EqualFunc(sections, rules(), func(s []string, r rule) bool { return s[1] == r.name }) {
		t.Fatal("lint.md must have a section with an example for each rule, in the same order")
	}
	for _, s := range sections {
		t.Run(s[1], func(t *testing.T) {
			t.Parallel()
			before := regexp.MustCompile(`(?m)^(\+.*|-)`).ReplaceAllString(s[2], "")
			after := regexp.MustCompile(`(?m)^(-.*|\+)`).ReplaceAllString(s[2], "")
			findings := lint(t, inServer(before))
			if len(findings) != 1 || findings[0].Rule != s[1] {
				t.Fatalf("findings: %v", findings)
			}
			if left := lint(t, inServer(after)); len(left) > 0 {
				t.Errorf("findings after the fix: %v", left)
			}
			for _, m := range regexp.MustCompile(`(?:write|add|after|as in|with) "([^"]*[ ^][^"]*)"`).FindAllStringSubmatch(findings[0].Fix, -1) {
				if !strings.Contains(after, m[1]) {
					t.Errorf("the example does not follow the printed fix: %s", findings[0].Fix)
				}
			}
			c := cases[s[1]]
			got := serve(t, before, c.path, c.header)
			if !strings.Contains(got, c.symptom) || (c.symptom == "" && strings.Contains(got, c.fixed)) {
				t.Errorf("the example does not misbehave:\n%s", got)
			}
			got = serve(t, after, c.path, c.header)
			if !strings.Contains(got, c.fixed) || (c.symptom != "" && strings.Contains(got, c.symptom)) {
				t.Errorf("the fix does not help:\n%s", got)
			}
		})
	}
}

// serve returns what the second of two clients gets from a server, or the symptom if clients cannot see it.
func serve(t *testing.T, server, path, header string) string {
	app := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, c.RawHeader, "Set-Cookie: session="+c.Header("X-User")) })
	private := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, "private") })
	b := lbtest.New(t)
	b.Write("html/index.html", "home page")
	for _, name := range []string{"html/admin/x.css", "img/a.png", "secret.txt"} {
		b.Write(name, "private")
	}
	b.Write("htpasswd", "")
	fill := strings.NewReplacer("127.0.0.1:1;", app.Addr()+";", "PRIVATE", private.Addr(), "DIR", b.Dir, "/var/www/html", "html").Replace
	if _, err := b.Reload(fill(inServer("proxy_cache_lock on;" + server))); err != nil {
		t.Fatal(err)
	}
	var response *lbtest.Response
	for _, user := range []string{"first", "second"} {
		response = b.Dial("127.0.0.1:80").Do(strings.TrimSpace("GET " + fill(path) + " HTTP/1.1\nHost: example.com\nX-User: " + user + "\n" + header))
	}
	if _, err := os.Stat(filepath.Join(b.Dir, "off")); err == nil {
		return "file named off"
	}
	if log := b.Errors.String(); strings.Contains(log, "is outside the root directory") {
		return log
	}
	return response.String()
}
