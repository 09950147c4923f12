//go:build !race

package ingress

import (
	"cmp"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// numbered joins count texts, each with its number.
func numbered(count int, format string) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

// setLarge adds an Ingress with the same paths on each of its hosts.
func (f *fixture) setLarge(name string, hosts, paths int, pathFormat string, annotations ...string) {
	in := f.set(name, "", "/", annotations...)
	path := in.Spec.Rules[0].HTTP.Paths[0]
	in.Spec.Rules = make([]kube.Rule, hosts)
	for i := range hosts {
		rule := &in.Spec.Rules[i]
		rule.Host = fmt.Sprint("h", i, ".test")
		in.Spec.TLS = append(in.Spec.TLS, kube.TLS{Hosts: []string{rule.Host}, SecretName: rule.Host})
		for j := range paths {
			path.Path = fmt.Sprintf(pathFormat, j)
			rule.HTTP.Paths = append(rule.HTTP.Paths, path)
		}
	}
}

// reloadCost returns the megabytes that a translation and its compilation allocate when the Ingresses are parsed already.
func (f *fixture) reloadCost() (*Translation, uint64) {
	f.translate()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	result := f.translate()
	runtime.ReadMemStats(&after)
	return result, (after.TotalAlloc - before.TotalAlloc) >> 20
}

// TestCostOfAnIngressFollowsItsSize is not parallel, because it counts the allocations of the process.
func TestCostOfAnIngressFollowsItsSize(t *testing.T) {
	testtier.Slow(t)
	networks := numbered(3000, "2001:db8:%x::/48,")
	rules := numbered(2000, "deny 2001:db8:%x::/48;")
	headers := func(count int) string { return numbered(count, "more_set_headers 'X-%d: a';") }
	busy := []string{
		"auth-url", "http://auth.test/", "auth-signin", "/in", "auth-response-headers", numbered(8, "X-%d,"), "enable-cors", "true",
		"cors-allow-origin", "https://a.test", "affinity", "cookie", "limit-rps", "5", "configuration-snippet", headers(20),
	}
	for _, tt := range []struct {
		name, path   string
		hosts, paths int
		annotations  []string
		isClosed     bool
		megabytes    uint64
	}{
		{name: "networks by paths", paths: 100, annotations: []string{"whitelist-source-range", networks}},
		{name: "networks by hosts", hosts: 100, annotations: []string{"denylist-source-range", networks, "limit-rps", "1", "limit-allowlist", networks}},
		{name: "networks by passthrough", hosts: 100, path: "/%.0d", annotations: []string{"whitelist-source-range", networks, "ssl-passthrough", "true"}},
		{name: "networks in snippets", hosts: 100, annotations: []string{"configuration-snippet", rules, "server-snippet", rules}},
		{name: "origins", paths: 100, annotations: []string{"enable-cors", "true", "cors-allow-origin", numbered(3000, "https://o%d.test,")}},
		{name: "passwords", paths: 100, annotations: []string{"auth-type", "basic", "auth-secret", "many"}},
		{name: "aliases and certificates", hosts: 500, annotations: []string{"server-alias", numbered(2000, "a%d.test,")}},
		{name: "many annotations", hosts: 50, paths: 10, annotations: busy, megabytes: 200},
		{name: "headers within the limit", paths: 100, annotations: []string{"configuration-snippet", headers(300)}, megabytes: 150},
		{name: "headers", paths: 100, annotations: []string{"configuration-snippet", headers(2000)}, isClosed: true},
		{name: "headers by if", annotations: []string{"configuration-snippet", headers(1000) + numbered(1000, "if ($arg_%d) {expires 1;}")}, isClosed: true},
		{name: "inherited headers", paths: 500, annotations: []string{"server-snippet", headers(2000)}, isClosed: true},
		{
			name: "copied headers", paths: 100, isClosed: true,
			annotations: []string{"auth-url", "http://a.test", "auth-response-headers", numbered(3000, "X%d,")},
		},
		{name: "locations by hosts", hosts: 100, annotations: []string{"server-snippet", numbered(3000, "location /%d {}")}, isClosed: true},
		{name: "error pages", hosts: 200, annotations: []string{"default-backend", "web", "custom-http-errors", numbered(90, "5%02d,")}, isClosed: true},
		{name: "repetitions", paths: 300, path: "/%da{1000}b{1000}c{1000}d{1000}", annotations: []string{"use-regex", "true"}, isClosed: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t)
			many := kube.Ref{Namespace: "app", Name: "many"}
			f.objects.Secrets[many] = &kube.Secret{Metadata: many, Data: map[string][]byte{"auth": []byte(numbered(5000, "u%d:{PLAIN}a\n"))}}
			f.setLarge("large", max(tt.hosts, 1), max(tt.paths, 1), cmp.Or(tt.path, "/p%d"), tt.annotations...)
			result, megabytes := f.reloadCost()
			t.Logf("%d MB", megabytes)
			report := result.report("large")
			if report.IsClosed() != tt.isClosed || strings.Contains(fmt.Sprint(report.Findings), "split the Ingress") != tt.isClosed {
				t.Errorf("findings: %.500s", fmt.Sprint(report.Findings))
			}
			if limit := cmp.Or(tt.megabytes, 30); megabytes > limit {
				t.Errorf("a reload allocates %d MB, want at most %d", megabytes, limit)
			}
		})
	}
}

func TestInheritedSnippetClosesOnlyTheNewestPaths(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := newFixture(t)
	f.set("snippet", "h0.test", "/", "server-snippet", numbered(2000, "more_set_headers 'X-%d: a';"))
	f.set("older", "h0.test", "/older")
	f.setLarge("newer", 1, 200, "/p%d")
	got := f.translate()
	if got.report("snippet").IsClosed() || got.report("older").IsClosed() || !got.report("newer").IsClosed() {
		t.Errorf("%v, %v, %v", got.report("snippet"), got.report("older"), got.report("newer"))
	}
}
