package ingress

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const baseObjects = `
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: k8s.io/ingress-nginx}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: weir, namespace: weir}, data: {allow-snippet-annotations: "true",
  allow-snippet-proxy-pass: "true", otlp-collector-host: otel.test}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: 10.96.0.9, ports: [{name: http, port: 80}]}}
---
{apiVersion: v1, kind: Secret, metadata: {name: passwords}, stringData: {auth: "ann:hash-of-app", ca.crt: junk}}
---
{apiVersion: v1, kind: Secret, metadata: {name: passwords, namespace: other}, stringData: {auth: "bob:hash-of-other"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: headers}, data: {X-A: b}}
`

var configMapRef = kube.Ref{Namespace: "weir", Name: "weir"}

type fixture struct {
	testing.TB
	*Translator
	objects *kube.Objects
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	o := DefaultOptions()
	o.ConfigMap = configMapRef
	o.SSLPassthrough = true
	o.NameServers = []string{"192.0.2.53"}
	translator, err := NewTranslator(o, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { translator.Close() })
	f := &fixture{TB: t, Translator: translator, objects: kube.NewObjects()}
	if err := f.objects.ReadManifests([]byte(baseObjects), "app"); err != nil {
		t.Fatal(err)
	}
	return f
}

// set adds or replaces an Ingress of the namespace "app". annotations holds pairs of a name and a value.
func (f *fixture) set(name, host, path string, annotations ...string) *kube.Ingress {
	in := &kube.Ingress{}
	in.Metadata.Ref = kube.Ref{Namespace: "app", Name: name}
	in.Metadata.CreationTimestamp = time.Unix(int64(len(f.objects.Ingresses)), 0)
	in.Metadata.Annotations = map[string]string{}
	for pair := range slices.Chunk(annotations, 2) {
		if !strings.HasPrefix(pair[0], ownPrefix) {
			pair = []string{f.options.AnnotationPrefix + "/" + pair[0], pair[1]}
		}
		in.Metadata.Annotations[pair[0]] = pair[1]
	}
	in.Spec.IngressClassName = "nginx"
	in.Spec.Rules = []kube.Rule{{Host: host}}
	in.Spec.Rules[0].HTTP.Paths = []kube.Path{{Path: path, PathType: "ImplementationSpecific"}}
	in.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name = "web"
	in.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Port.Number = 80
	f.objects.Ingresses[in.Metadata.Ref] = in
	return in
}

func (f *fixture) translate() *Translation {
	f.Helper()
	result, err := f.Translate(f.objects, nil)
	if err != nil {
		f.Fatalf("%v\n%s", err, f.options.Render(result))
	}
	return result
}

func (t *Translation) report(name string) *Report {
	return t.Reports[slices.IndexFunc(t.Reports, func(r *Report) bool { return r.Kind == "Ingress" && r.Name == name })]
}

func (t *Translation) server(host string) string {
	for _, d := range t.Config.Blocks[0].Block {
		if text := string(config.AppendDirectives(nil, directives{d}, false)); strings.Contains(text, "server_name "+host+";") {
			return text
		}
	}
	return ""
}

// fuzzContexts holds annotations that let others take effect.
func fuzzContexts() [][]string {
	return [][]string{
		nil,
		{"auth-url", "http://auth.test/", "auth-signin", "/in", "auth-cache-key", "a", "enable-cors", "true", "affinity", "cookie", "limit-rps", "1"},
		{"auth-type", "basic", "auth-secret", "passwords", "mirror-target", "http://m.test", "rewrite-target", "/", "custom-http-errors", "404"},
		{"canary", "true", "canary-by-header", "X-A", "canary-weight", "1", "affinity", "cookie"},
		{"backend-protocol", "FCGI", "default-backend", "web", "enable-opentelemetry", "true", "proxy-redirect-from", "a", "proxy-redirect-to", "b"},
		{"backend-protocol", "GRPCS", "permanent-redirect", "/x", "ssl-passthrough", "true"},
	}
}

func hostileValues() []string {
	return []string{
		"true", "1", "0", "off", "on", "passwords", "headers", "other/passwords", "$", "${", "$1", "$uri", "$k8s_upstream", "${K8S_dollar}", "(?<uri>a)",
		`a"; root /; #`, "a\n}\nserver { listen 1; }", "}", `\`, "~(", "/etc/passwd", "../../x", "unix:/run/weir/weir.sock", "http://127.0.0.1/",
		"http://$host$request_uri", "99999999999999999999", "-s", "(hidden)", "add_header A b;", "location / { return 200; }", "set $uri 1;",
		"location @signin-x {}", "proxy_set_header a;", "if ($a) {}", "return 200 $acme_certificate_key;", "a, b", "10.0.0.0/8, ::1", "\xff",
		"deny all; typo;", "locatios / { return cat; }", "location /p/ { proxy_pass http://p.test/q/; }", "location { proxy_pass; }",
		`*.test, .test, a.*, ~^b\d$`,
	}
}

// accessWords matches a snippet that may protect its host. If it is faulty, the host's other paths in its namespace must close too.
var accessWords = regexp.MustCompile(`deny|auth_|internal|rewrite|return`)

// checkIsolation translates a hostile Ingress beside three others. Two have its host, and one of those has another namespace.
func (f *fixture) checkIsolation(context []string, name, text, path string) {
	f.Helper()
	clear(f.objects.Ingresses)
	bystander := f.set("bystander", "bystander.test", "/", "auth-type", "basic", "auth-secret", "passwords")
	bystander.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name = "own" // the Ingresses for one Service share affinity
	f.set("neighbor", "shared.test", "/", "affinity", "cookie")
	stranger := f.set("stranger", "shared.test", "/stranger", "permanent-redirect", "/x")
	delete(f.objects.Ingresses, stranger.Metadata.Ref)
	stranger.Metadata.Namespace = "third"
	f.objects.Ingresses[stranger.Metadata.Ref] = stranger
	before := f.translate()
	f.set("hostile", "shared.test", path, append(slices.Clone(context), name, text)...)
	after := f.translate()
	if after.server("bystander.test") != before.server("bystander.test") || after.report("bystander").IsClosed() {
		f.Fatalf("%s: %q has changed another host", name, text)
	}
	if after.report("stranger").IsClosed() {
		f.Fatalf("%s: %q has closed an Ingress of another namespace: %v", name, text, after.report("stranger").Findings)
	}
	protectsHost := name == "auth-tls-secret" || (name == "server-snippet" && accessWords.MatchString(text))
	if after.report("neighbor").IsClosed() && !protectsHost {
		f.Fatalf("%s: %q has closed another Ingress: %v", name, text, after.report("neighbor").Findings)
	}
	for file, data := range after.Config.Files {
		if !strings.HasPrefix(file, "secrets/app/") || strings.Contains(string(data), "other") {
			f.Fatalf("%s: %q has reached the file %s", name, text, file)
		}
	}
	rendered := config.AppendDirectives(nil, after.Config.Blocks, true)
	parsed, err := config.ParseSnippet("rendered", string(rendered))
	if err != nil && strings.Contains(err.Error(), "too long parameter") {
		return
	}
	if err != nil || !reflect.DeepEqual(wordsOfTree(parsed), wordsOfTree(after.Config.Blocks)) {
		f.Fatalf("%s: %q is rendered as other directives (%v):\n%s", name, text, err, rendered)
	}
}

func wordsOfTree(list directives) (words []string) {
	list.walk(func(d *config.Directive) { words = append(append(words, d.Name, fmt.Sprint(len(d.Block))), d.Args...) })
	return words
}

func FuzzTranslation(f *testing.F) {
	testtier.NoRace(f)
	names := slices.Sorted(maps.Keys(annotationsByName()))
	contexts := fuzzContexts()
	for i, text := range hostileValues() {
		f.Add(uint8(i), uint8(i*7), text, "/a")
		f.Add(uint8(0), uint8(slices.Index(names, "use-regex")), "true", "/"+text)
		f.Add(uint8(0), uint8(slices.Index(names, "server-snippet")), text, "/"+text)
	}
	shared := newFixture(f)
	f.Fuzz(func(t *testing.T, context, name uint8, text, path string) {
		shared.TB = t
		shared.checkIsolation(contexts[int(context)%len(contexts)], names[int(name)%len(names)], text, path)
	})
}

func TestTranslationIsDeterministicAndCached(t *testing.T) {
	t.Parallel()
	build := func() *fixture {
		f := newFixture(t)
		for i, context := range fuzzContexts() {
			f.set(fmt.Sprint("i", i), fmt.Sprint("h", i%3, ".test"), "/", context...)
		}
		return f
	}
	f := build()
	first := f.translate()
	parsed := maps.Clone(f.parsed)
	if build().translate().Digest != first.Digest || f.translate().Digest != first.Digest || !maps.Equal(parsed, f.parsed) {
		t.Error("equal objects have another translation, or were parsed again")
	}
	ref := kube.Ref{Namespace: "app", Name: "passwords"}
	unused := Dependency{Kind: "ConfigMap", Ref: kube.Ref{Namespace: "app", Name: "headers"}}
	if !first.Dependencies[Dependency{Kind: "Secret", Ref: ref}] || first.Dependencies[unused] {
		t.Errorf("dependencies: %v", first.Dependencies)
	}
	f.objects.Secrets[ref] = &kube.Secret{Metadata: ref, Data: map[string][]byte{"auth": []byte("ann:new")}}
	if f.translate().Digest == first.Digest {
		t.Error("a new password has not changed the translation")
	}
}

func TestOlderIngressWinsAndThenTheGreaterName(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("a", "h.test", "/", "upstream-vhost", "a.test")
	younger := f.set("b", "h.test", "/", "upstream-vhost", "b.test")
	if got := f.translate().server("h.test"); !strings.Contains(got, "Host a.test") {
		t.Errorf("the older Ingress has lost:\n%s", got)
	}
	tied := *younger
	tied.Metadata.CreationTimestamp = time.Unix(0, 0)
	f.objects.Ingresses[tied.Metadata.Ref] = &tied
	if got := f.translate().server("h.test"); !strings.Contains(got, "Host b.test") {
		t.Errorf("the greater name has lost:\n%s", got)
	}
}

func TestIngressCannotUseTheVariablesOfAnother(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("a", "a.test", "/", "configuration-snippet", "set $mine 1;")
	f.set("b", "b.test", "/", "configuration-snippet", "return 200 $mine;")
	if got := f.translate(); got.report("a").IsClosed() || !got.report("b").IsClosed() {
		t.Errorf("%+v, %+v", got.report("a"), got.report("b"))
	}
}

func TestErrorInCombinationClosesOnlyItsIngress(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("a", "a.test", "/")
	f.set("b", "b.test", "/", "upstream-vhost", "x")
	result, err := f.Translate(f.objects, func(t *Translation) error {
		if t.report("b").IsClosed() {
			return nil
		}
		return config.Pos{File: "Ingress app/b, annotation upstream-vhost"}.Errorf("refused")
	})
	if err != nil || result.report("a").IsClosed() || !strings.Contains(result.server("b.test"), "return 503") {
		t.Errorf("%v\n%s", err, f.options.Render(result))
	}
}

func TestUnusableConfigMap(t *testing.T) {
	t.Parallel()
	for key, text := range map[string]string{
		"enable-modsecurity": "true", "whitelist-source-range": "nonsense", "global-auth-url": "ftp://x", "http-snippet": "deny typo;",
		"location-snippet": "content_by_lua_block {}", "server-snippet": "deny all; }", "block-user-agents": "~(", "block-cidrs": "10.0.0.0/33",
	} {
		f := newFixture(t)
		f.set("a", "a.test", "/")
		good := f.translate()
		f.objects.ConfigMaps[configMapRef] = &kube.ConfigMap{Metadata: configMapRef, Data: map[string]string{key: text}}
		if got := f.translate(); got.SettingsErr == nil || !strings.Contains(got.SettingsErr.Error(), "key "+key) || got.Digest != good.Digest {
			t.Errorf("%s: %v", key, got.SettingsErr)
		}
		fresh := newFixture(t)
		result, err := fresh.Translate(f.objects, nil)
		if _, ok := errors.AsType[*SettingsError](err); !ok || !result.Dependencies[Dependency{Kind: "ConfigMap", Ref: configMapRef}] {
			t.Errorf("%s without earlier settings: %v", key, err)
		}
	}
}

func TestForbiddenDestinations(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"10.0.0.1": true, "192.0.2.1": true, "2001:db8::1": true, "fd00::1": true,
		"127.0.0.2": false, "0.0.0.0": false, "169.254.0.1": false, "::1": false, "::": false, "fe80::1%eth0": false, "::ffff:127.0.0.1": false,
	} {
		if got := IsAllowedDestination(netip.MustParseAddr(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
	for text, want := range map[string]bool{
		"https://$host/oauth2/auth": true, "http://a.b.svc:8080": true, "https://a.test$request_uri": true, "http://[2001:db8::1]:80/": true,
		"http://[::1]:80/": false, "http://LOCALHOST./": false, "http://a@b/": false, "file:///etc": false, "$scheme://a_b_80/": false,
	} {
		if _, err := outgoingURL(text); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
}

var update = flag.Bool("update", false, "write the reference page")

func TestReference(t *testing.T) {
	const page = "../../docs/reference/ingress-annotations.md"
	if *update {
		if err := os.WriteFile(page, []byte(Reference()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, _ := os.ReadFile(page); string(got) != Reference() {
		t.Errorf("%s is outdated; run this test with -update", page)
	}
}

func TestSnippetDirectivesExist(t *testing.T) {
	t.Parallel()
	known := config.Directives()
	for _, name := range strings.Fields(snippetDirectives + " " + connectionDirectives) {
		if !slices.ContainsFunc(known, func(d config.DirectiveSupport) bool { return d.Name == name }) {
			t.Errorf("weir has no directive %q", name)
		}
	}
}

// A cluster encrypts a cookie for one upstream.
func TestOtherIngressesDoNotRenameStickyUpstream(t *testing.T) {
	f := newFixture(t)
	shop := f.set("shop", "a.test", "/shop", "affinity", "cookie")
	shop.Metadata.CreationTimestamp = time.Unix(100, 0)
	upstream := regexp.MustCompile(`proxy_pass \S*app_web_80_shop_\w+`)
	want := upstream.Find(f.options.Render(f.translate()))
	f.set("older", "b.test", "/shop", "affinity", "cookie")
	f.set("root", "a.test", "/", "affinity", "cookie")
	text := f.options.Render(f.translate())
	if want == nil || !slices.Equal(upstream.Find(text), want) || !strings.Contains(string(text), "from=app_web_80_root_") {
		t.Errorf("want %s, which honors the cookie of /:\n%s", want, text)
	}
}

func TestPermissiveDefaultsAreReported(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("a", "a.test", "/", "custom-headers", "headers")
	reports := f.translate().Reports
	for i, subject := range []string{"allow-snippet-annotations", "custom-headers"} {
		if !slices.ContainsFunc(reports[i].Findings, func(f Finding) bool { return f.Subject == subject && f.Outcome == Different }) {
			t.Errorf("%s is no difference in %+v", subject, reports[i])
		}
	}
}

func TestCanaryIsCompiledAlone(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.set("next", "a.test", "/", "canary", "true", "upstream-hash-by", "$unknown")
	got := f.translate().report("next").Findings
	if !slices.ContainsFunc(got, func(f Finding) bool { return f.Subject == "upstream-hash-by" && f.NeedsAttention() }) {
		t.Errorf("the unknown variable is not reported: %v", got)
	}
}
