package ingress

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
)

func testSafety(t *testing.T, c *controller) {
	t.Run("LocalAddresses", func(t *testing.T) { testLocalAddresses(t, c) })

	s := c.newSite(t)
	name := s.add(`rate-limit: 5 ;; proxy-read-timeout: 60s ;; upstream-vhost: $no_such_variable ;; connection-proxy-header: a"; return 200 "b`,
		"path: /realm ;; auth-type: basic ;; auth-secret: passwords ;; auth-realm: off",
		"host: page.HOST ;; auth-url: http://missing.app.svc.cluster.local/ ;; server-snippet: error_page 502 =200 /ok; location = /ok { return 200; }",
		"path: /file/ ;; configuration-snippet: location /file/x { rewrite ^ /../../etc/passwd break; }")
	s.expect("/", `^> Host: HOST$ && ^> Connection: a"; return 200 "b$`, "/realm", `\A401`, "/ | Host: page.HOST", `\A500`, "/file/x", `\A40[34]`)
	s.awaitEvent("app", strings.Replace(name, "996", "999", 1), `AnnotationIgnored: rate-limit: unknown && AnnotationIgnored: proxy-read-timeout: invalid && `+
		`AnnotationIgnored: upstream-vhost: unknown "no_such_variable"`)

	// A host whose client certificates cannot be verified anymore must not open.
	mutual := c.newSite(t)
	mutual.must(c.ApplyObject("app", secret("short-lived", map[string]string{"ca.crt": c.root.chainPEM()})))
	second := mutual.add("auth-tls-secret: short-lived", "path: /second")
	mutual.awaitResponse("https /second", `\A400`)
	mutual.must(c.Call(http.MethodDelete, kubernetes.Path("v1", "Secret", "app", "short-lived"), nil, nil))
	mutual.awaitResponse("https /second", closed)
	mutual.awaitEvent("app", second, "Warning Rejected: .*protects this host")
}

func rejectionCases() (list []routeCase) {
	beside := func(description string) []string {
		return []string{"path: /", "path: /exact ;; type: Exact ;; service: other", description}
	}
	for _, tt := range []struct{ description, finding string }{
		{"enable-modsecurity: true", "weir has no ModSecurity"},
		{"auth-type: digest ;; auth-secret: passwords", "no digest authentication"},
		{"auth-type: basic ;; auth-secret: missing", "app/missing does not exist"},
		{"namespace: tenant ;; auth-type: basic ;; auth-secret: app/passwords", "in another namespace"},
		{"namespace: tenant ;; auth-tls-secret: app/ca", "in another namespace"},
		{"namespace: tenant ;; proxy-ssl-secret: app/ca", "in another namespace"},
		{"allowlist-source-range: 10.0.0.0/8; allow all", "CIDR"},
		{"auth-url: http://127.0.0.1:10255/api", "loopback"},
		{"auth-url: http://app_other_80/auth", "no valid host"},
		{"auth-url: http://a..test/", "no valid host"},
		{"proxy-ssl-verify: on" + toHTTPS, "needs the CA"},
		{"auth-url: http://unix:/run/weir/weir.sock:/", "auth-url"},
		{"configuration-snippet: } location /x { return 200; ", `unexpected "}"`},
		{"configuration-snippet: include /etc/passwd;", "not allowed"},
		{"configuration-snippet: alias /run/secrets/;", "not allowed"},
		{"configuration-snippet: proxy_pass http://127.0.0.1:10255;", "not allowed"},
		{"configuration-snippet: if (-f /etc/passwd) { return 418; }", "must test a variable"},
		{"configuration-snippet: set $k8s_upstream app_other_80;", "reserved"},
		{"server-snippet: location /api { api; }", "not allowed"},
		{"server-snippet: return 200 $unknown;", "unknown"},
	} {
		list = append(list, routeCase{
			name:      "rejected: " + tt.finding,
			ingresses: beside(tt.description + " ;; path: /bad"),
			checks:    []string{"/bad", closed, "/", fromWeb, "/exact", fromOther, "/exactly", fromWeb},
			findings:  "^2 closed .*" + tt.finding,
		})
	}
	// As when they are open, these make the host's paths regular expressions. Otherwise closing one would move requests to other routes.
	for _, description := range []string{"rewrite-target: /$unknown ;; path: /bad", regexPath + "/bad(unclosed"} {
		list = append(list, routeCase{
			name:      "rejected in regex mode",
			ingresses: beside(description),
			checks:    []string{"/bad", closed, "/", fromWeb, "/exactly", fromOther},
			findings:  "^2 closed",
		})
	}
	return list
}

// testLocalAddresses aims Ingresses at the dashboard's port in the controller's own pod, and at a link-local address of the test's network.
func testLocalAddresses(t *testing.T, c *controller) {
	s := c.newSite(t)
	c.Control.IP("addr add 169.254.77.2/24 dev eth0")
	for i, p := range c.pods() {
		p.Host.IP(fmt.Sprintf("addr add 169.254.77.%d/24 dev eth0", 10+i))
	}
	for name, target := range map[string]string{"loopback": "127-0-0-1.test", "link-local": "169-254-77-2.test", "named": "localhost"} {
		s.must(c.Apply("tenant", fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s},
			spec: {type: ExternalName, externalName: %s}}`, name, target)))
	}
	s.add("namespace: tenant ;; path: /api ;; service: loopback:10255", "namespace: tenant ;; path: /link ;; service: link-local:80",
		"namespace: tenant ;; path: /named ;; service: named:10255", "path: /auth ;; auth-url: http://$http_x_to/")
	s.awaitResponse("/api/", `\A403`)
	s.awaitResponse("/link", `\A403`)
	s.expect("/named", closed, "/auth/x | X-To: 10.77.0.2", fromWeb)
	for _, address := range []string{"127.0.0.1:10255", "127-0-0-1.test:10255", "0.0.0.0:10255", "[::ffff:127.0.0.1]:10255", "169.254.77.2"} {
		s.expect("/auth/x | X-To: "+address, `\A403`)
	}
	s.expect("/auth/x | X-To: unix:/run/weir/weir.sock:", `\A(403|500)`)
}
