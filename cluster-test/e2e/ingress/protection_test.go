package ingress

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// addHost returns a new host with the described Ingresses, the oldest first.
func (p *manifestProxy) addHost(descriptions ...string) *virtualHost {
	s := p.newHost()
	for i, description := range descriptions {
		namespace, object := s.object(fmt.Sprint("h", p.hosts, "-", i), description)
		object["metadata"].(map[string]any)["creationTimestamp"] = time.Unix(int64(i), 0)
		s.must(p.apply(namespace, object))
	}
	return s
}

// check takes pairs of a request and what its response must match.
func (s *virtualHost) check(pairs ...string) {
	s.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := s.do(pairs[i]); !s.matches(got, pairs[i+1]) {
			s.t.Errorf("%s %s: want %q, got:\n%.600s", s.host, pairs[i], pairs[i+1], got)
		}
	}
}

const (
	regexPath    = "use-regex: true ;; type: ImplementationSpecific ;; path: "
	withPassword = " ;; auth-type: basic ;; auth-secret: passwords"
	lostPassword = " ;; auth-type: basic ;; auth-secret: missing"
	hideMetrics  = "server-snippet: location /metrics { deny all; }"
)

func TestClosedIngressKeepsItsProtections(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	regex := p.addHost("path: /", regexPath+"/(admin|staff)"+lostPassword, regexPath+"/v[0-9]+/keys ;; configuration-snippet: root /;")
	snippet := p.addHost("path: /", "path: /a ;; "+hideMetrics+lostPassword)
	lostSnippet := p.addHost("path: /", "path: /a ;; "+hideMetrics+" root /;")
	lostRule := p.addHost("path: /", "path: /a ;; server-snippet: deny all; root /;")
	secure := p.addHost("path: /", "path: /a ;; tls: wildcard"+lostPassword)
	sameCA := p.addHost("path: /a ;; auth-tls-secret: ca"+lostPassword, "path: / ;; auth-tls-secret: ca")
	p.start()
	regex.check("/admin", closed, "/v1/keys", closed, "/", fromWeb, "/v1/other", fromWeb)
	snippet.check("/metrics", `\A403`, "/", fromWeb, "/a", closed)
	lostSnippet.check("/metrics", closed, "/", fromWeb)
	lostRule.check("/", closed)
	secure.check("/", `\A308`, "https /", fromWeb, "https /a", closed)
	sameCA.check("https /", `\A400`, "https / | cert: ann", fromWeb)
}

func TestExternalAuthGetsTrueContext(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	own := p.addHost("auth-url: AUTH ;; auth-tls-secret: ca ;; auth-tls-pass-certificate-to-upstream: true")
	shared := p.addHost("path: /a ;; auth-tls-secret: ca ;; auth-tls-verify-client: optional", "auth-url: AUTH")
	cached := p.newHost()
	namespace, object := cached.object("cached", "path: /x ;; auth-cache-key: $http_x_key"+cachedAuth)
	rule := object["spec"].(map[string]any)["rules"].([]map[string]any)[0]["http"].(map[string]any)
	second := map[string]any{"path": "/y", "pathType": "Prefix", "backend": serviceBackend("web")}
	rule["paths"] = append(rule["paths"].([]map[string]any), second)
	p.must(p.apply(namespace, object))
	p.start()

	const forged = " | Ssl-Client-Verify: forged | Ssl-Client-Subject-Dn: forged | Ssl-Client-Issuer-Dn: forged | Ssl-Client-Cert: forged"
	got := received("https / | cert: ann" + forged)(own)
	if !own.matches(got, "^> Ssl-Client-Verify: SUCCESS && ^> Ssl-Client-Subject-Dn: CN=ann && ^> Ssl-Client-Cert: -+BEGIN && !forged") {
		t.Errorf("the authentication service got:\n%s", got)
	}
	got = received("https /" + forged)(shared)
	if !shared.matches(got, "^> Ssl-Client-Verify: NONE && !forged") {
		t.Errorf("with auth-tls-secret in another Ingress, the authentication service got:\n%s", got)
	}
	cached.check("/x | X-Key: 1 | Authorization: good", fromWeb, "/x/more | X-Key: 1", fromWeb, "/y | X-Key: 1", `\A401`)
}

func TestExclusiveHostsCoverEveryName(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.options.ExclusiveHosts = true
	const intruder = "namespace: tenant ;; temporal-redirect: https://intruder.test/ ;; "
	s := p.addHost("server-alias: alias.HOST, *.more.HOST ;; from-to-www-redirect: true", "host: *.apps.HOST",
		intruder+"host: alias.HOST", intruder+"host: www.HOST", intruder+"host: a.apps.HOST", intruder+"host: a.more.HOST",
		intruder+"host: own.HOST ;; server-alias: b.apps.HOST, free.HOST", intruder+"host: www.c.apps.HOST ;; from-to-www-redirect: true",
		"host: d.apps.HOST ;; service: other", intruder+"host: b.a.more.HOST", intruder+"host: wide.HOST ;; server-alias: *.HOST, ~.")
	p.start()
	for _, name := range []string{"alias", "a.apps", "a.more", "b.a.more", "x.more", "b.apps", "c.apps"} {
		s.check("/ | Host: "+name+".HOST", fromWeb)
	}
	s.check("/ | Host: www.HOST", "^< Location: http://HOST/$", "/ | Host: d.apps.HOST", fromOther,
		"/ | Host: own.HOST", "intruder", "/ | Host: free.HOST", "intruder", "/ | Host: unknown.test", notFound)
}

// generateIngresses describes the Ingresses of one host.
func generateIngresses(random *rand.Rand) (list []string) {
	pick := func(options ...string) string { return options[random.IntN(len(options))] }
	for range 2 + random.IntN(3) {
		description := pick("path: /", "path: /", "path: /admin", "path: /admin/open", "path: /v1/keys ;; type: Exact", regexPath+"/(admin|staff)",
			regexPath+"/v[0-9]+/keys", "rewrite-target: /$1 ;; type: ImplementationSpecific ;; path: /staff(.*)")
		description += pick("", "", withPassword, " ;; auth-url: AUTH", " ;; allowlist-source-range: 192.0.2.0/24", " ;; force-ssl-redirect: true")
		description += pick("", "", "", " ;; tls: wildcard", " ;; "+hideMetrics, " ;; server-snippet: location ~ keys$ { return 404; }",
			" ;; server-snippet: if ($uri ~ ^/staff) { return 403; }", " ;; auth-tls-secret: ca", " ;; server-alias: alias.HOST",
			" ;; auth-tls-secret: ca ;; auth-tls-verify-client: optional", " ;; from-to-www-redirect: true", " ;; fallback: web")
		list = append(list, description)
	}
	return list
}

// breakIngress returns a description with a fault that closes the Ingress.
func breakIngress(random *rand.Rand, description string) string {
	faults := []string{
		lostPassword, " ;; enable-modsecurity: true", " ;; configuration-snippet: root /;", " ;; denylist-source-range: nonsense",
		" ;; configuration-snippet: return 200 $unknown;", " ;; service: Not_a_name",
	}
	if _, snippet, ok := strings.Cut(description, " ;; server-snippet: "); ok {
		for _, fault := range []string{" root /;", " }", " add_header A $unknown;"} {
			faults = append(faults, " ;; server-snippet: "+snippet+fault, " ;; server-snippet: "+snippet+fault)
		}
	}
	if strings.Contains(description, "auth-tls-secret") {
		faults = append(faults, " ;; auth-tls-secret: missing", " ;; auth-tls-secret: passwords", " ;; auth-tls-match-cn: (", " ;; auth-tls-verify-depth: x")
	}
	if strings.Contains(description, "rewrite-target") {
		faults = append(faults, " ;; rewrite-target: /$unknown", " ;; rewrite-target: $")
	}
	return description + faults[random.IntN(len(faults))]
}

// TestBreakingAnIngressAdmitsNoRequest compares generated hosts with copies in which one Ingress is closed.
func TestBreakingAnIngressAdmitsNoRequest(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	type pair struct {
		intact, broken *virtualHost
		descriptions   []string
	}
	p := newManifestProxy(t)
	p.addHost("path: - ;; fallback: other") // admits whatever loses its host
	var pairs []pair
	for seed := range uint64(80) {
		random := rand.New(rand.NewPCG(seed, 0))
		list := generateIngresses(random)
		intact := p.addHost(list...)
		for i := range list {
			broken := append([]string(nil), list...)
			broken[i] = breakIngress(random, list[i])
			pairs = append(pairs, pair{intact: intact, broken: p.addHost(broken...), descriptions: broken})
		}
	}
	p.start()
	requests := []string{"https /", "https /admin", "https /staff", "https /metrics", "/admin | Host: alias.HOST", "/ | Host: www.HOST"}
	requests = append(requests, "/", "/admin", "/ADMIN", "/adminx", "/admin/open", "/staff", "/v1/keys", "/v2/keys", "/metrics")
	admitted := 0
	for _, tt := range pairs {
		for _, request := range requests {
			if !strings.HasPrefix(tt.broken.do(request), "200") {
				continue
			}
			admitted++
			if before := tt.intact.do(request); !strings.HasPrefix(before, "200") {
				t.Errorf("%s is admitted; it got %.3s before one of these was broken:\n%s", request, before, strings.Join(tt.descriptions, "\n"))
				break
			}
		}
	}
	if admitted < len(pairs) {
		t.Errorf("only %d requests were admitted on %d hosts", admitted, len(pairs))
	}
}

func TestExternalAuthSendsEachCookieInItsOwnHeader(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.objects.ConfigMaps[p.options.ConfigMap].Data["global-auth-url"] = p.newHost().expand("AUTH")
	global := p.addHost("path: /")
	own := p.addHost("auth-url: AUTH ;; auth-signin: http://login.test/ ;; configuration-snippet: add_header Set-Cookie snippet=1;")
	always := p.addHost("path: /a ;; auth-url: AUTH ;; auth-always-set-cookie: true")
	p.start()
	const renewal = " | X-Echo-Auth-Cookie: part_0=a, b=c; Expires=Wed, 21 Oct 2099 07:28:00 GMT | X-Echo-Auth-Cookie: part_1=d"
	const good = renewal + " | Authorization: good"
	const cookies = `^< Set-Cookie: session=1\n< Set-Cookie: part_0=a, b=c; Expires=Wed, 21 Oct 2099 07:28:00 GMT\n< Set-Cookie: part_1=d$`
	global.check("/"+good, cookies, "/"+good+" | X-Echo-Status: 500", "!Set-Cookie")
	own.check("/"+good, cookies+" && ^< Set-Cookie: snippet=1$", "/"+renewal, `\A302 && `+cookies)
	always.check("/a"+good+" | X-Echo-Status: 500", cookies, "/a"+renewal, `\A401 && `+cookies, "/missing"+good, notFound+" && "+cookies)
}
