package management

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/tokens"
)

// apiUser sends requests to an api location with fixed headers.
type apiUser struct {
	t      *testing.T
	client *http.Client // nil for plain HTTP
	base   string
	header []string // pairs of names and values
}

// bearerOf returns a user with a new token, for a location of a node.
func bearerOf(n *harness.Node, location, name string, role admin.Role) apiUser {
	t := n.Cluster.T
	t.Helper()
	result, err := tokens.CreateEndpoint.Send(t.Context(), n.Client(), nil, tokens.CreateRequest{Name: name, Role: role})
	if err != nil {
		t.Fatal(err)
	}
	return apiUser{t: t, header: []string{"Authorization", "Bearer " + result.Token}}.at(n, location)
}

func (u apiUser) at(n *harness.Node, location string) apiUser {
	u.base = "http://" + n.Addr + location
	return u
}

func (u apiUser) with(header ...string) apiUser {
	u.header = slices.Concat(u.header, header)
	return u
}

// open sends a request of the form "METHOD PATH [BODY]". The caller closes the body of the response.
func (u apiUser) open(line string) *http.Response {
	u.t.Helper()
	words := append(strings.SplitN(line, " ", 3), "")
	r, err := http.NewRequestWithContext(u.t.Context(), words[0], u.base+words[1], strings.NewReader(words[2]))
	if err != nil {
		u.t.Fatal(err)
	}
	for pair := range slices.Chunk(u.header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	r.Close = u.client == nil
	response, err := cmp.Or(u.client, &http.Client{Timeout: harness.Timeout}).Do(r)
	if err != nil {
		u.t.Fatal(err)
	}
	return response
}

// do returns the status of the response to a request, followed by its body unless that is an event stream.
func (u apiUser) do(line string) string {
	u.t.Helper()
	response := u.open(line)
	defer response.Body.Close()
	if response.StatusCode == http.StatusUnauthorized && response.Header.Get("WWW-Authenticate") == "" {
		u.t.Errorf("%s: status 401 without WWW-Authenticate", line)
	}
	if response.Header.Get("Content-Type") == "text/event-stream" {
		return fmt.Sprint(response.StatusCode)
	}
	body, err := io.ReadAll(response.Body)
	if err != nil {
		u.t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

// expect checks that the result of do matches a regular expression.
func (u apiUser) expect(line, want string) {
	u.t.Helper()
	if got := u.do(line); !regexp.MustCompile(want).MatchString(got) {
		u.t.Errorf("%.100s at %s: got %.300s, want %s", line, u.base, got, want)
	}
}

// routeRoles returns every route of both APIs as "METHOD PATH", with the role that it needs. docs/reference/api.md pins those of
// weir's own.
func routeRoles(viewer apiUser) map[string]admin.Role {
	roles := map[string]admin.Role{}
	document := loadOpenAPI(viewer.t, strings.TrimPrefix(viewer.do("GET /weir/2/openapi"), "200 "))
	for path, item := range document.Paths.Map() {
		for method, operation := range item.Operations() {
			roles[method+" /weir/2"+path] = admin.Role(operation.Extensions["x-weir-role"].(string))
		}
	}
	for _, path := range []string{
		"/", "/9/", "/9/nginx", "/9/slabs", "/9/http/upstreams", "/9/http/upstreams/app/servers",
	} {
		roles["GET "+path] = admin.RoleViewer
	}
	for _, route := range []string{
		"DELETE /9/connections", "DELETE /9/http/upstreams/app", "POST /9/http/upstreams/app/servers",
		"PATCH /9/http/upstreams/app/servers/1", "DELETE /4/http/upstreams/app/servers/1",
		"POST /9/http/keyvals/flags", "PATCH /9/http/keyvals/flags", "DELETE /9/http/keyvals/none",
		"GET /9/http/keyvals", "GET /4/http/keyvals/flags", "GET /9/http/keyvals/flags?key=a",
		"GET /weir/2/nodes/n1/9/http/keyvals", "GET /weir/2/nodes/n1/9/http/keyvals/flags", "GET /weir/2/nodes/n1/9/http/%256beyvals/flags",
		"GET /weir/2/nodes/n1/9/%252fhttp%252f%252fkeyvals", "GET /weir/2/nodes/n1/9/http/keyvals%3f",
	} {
		roles[route] = admin.RoleOperator
	}
	return roles
}

// fillPath gives the parameters of a route the names of objects in these tests.
func fillPath(route string) string {
	route = strings.NewReplacer("{upstream}", "app", "{zone}", "flags", "{node}", "n1", "{path}", "slabs", "{action}", "pause").Replace(route)
	return regexp.MustCompile(`\{\w+\}`).ReplaceAllString(route, "1")
}

func startRolesNode(t *testing.T) *harness.Node {
	c := harness.NewCluster(t, 1)
	c.Configure(`upstream app { zone app 64k; server 127.0.0.1:9; } keyval_zone zone=flags:32k; keyval $arg_k $flag zone=flags;
		server { listen LISTEN; client_max_body_size 0;
			location /tokens/ { api tokens=on; }
			location /role/ { api role=$http_x_role; }
			location /both/ { api role=$http_x_role tokens=on; }
			location /write/ { api write=on details=on; }
			location /read/ { api; } }`)
	c.Start()
	return c.Nodes[0]
}

func TestEveryRouteWithEveryRole(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n := startRolesNode(t)
	type caller struct {
		apiUser
		role    admin.Role
		refusal string
	}
	anonymous := apiUser{t: t}
	revoked := bearerOf(n, "/both", "revoked", admin.RoleAdmin).with("X-Role", "admin")
	n.CLI("token", "revoke", "revoked")
	callers := map[string]caller{
		"no token":      {apiUser: anonymous.at(n, "/tokens"), refusal: "401"},
		"unknown token": {apiUser: anonymous.at(n, "/write").with("Authorization", "Bearer weir_1"), refusal: "401"},
		"revoked token": {apiUser: revoked, refusal: "401"},
		"no variable":   {apiUser: anonymous.at(n, "/role"), refusal: "403"},
		"role local":    {apiUser: anonymous.at(n, "/role").with("X-Role", "local"), refusal: "403"},
		"neither":       {apiUser: anonymous.at(n, "/both").with("X-Role", "Admin"), refusal: "401"},
	}
	for _, role := range []admin.Role{admin.RoleViewer, admin.RoleOperator, admin.RoleAdmin} {
		name := string(role)
		bearer := bearerOf(n, "/tokens", name, role)
		for how, user := range map[string]apiUser{
			" token":                    bearer,
			" variable":                 anonymous.at(n, "/both").with("X-Role", name),
			" token beside a variable":  bearer.at(n, "/both").with("X-Role", "operator"),
			" token below the variable": bearer.at(n, "/role").with("X-Role", "admin"),
		} {
			callers[name+how] = caller{apiUser: user, role: role, refusal: "403"}
		}
	}
	aboveVariable := callers["admin token"].at(n, "/role").with("X-Role", "viewer")
	callers["token above the variable"] = caller{apiUser: aboveVariable, role: admin.RoleViewer, refusal: "403"}

	routes := routeRoles(callers["viewer token"].apiUser)
	if len(routes) < 100 {
		t.Fatalf("only %d routes", len(routes))
	}
	isRefused := regexp.MustCompile(`^40[13]`).MatchString
	grantedToAdminToken := regexp.MustCompile(`/config/(versions(/\{version\}(/diff)?)?|rollback)$|/renew$`).MatchString
	for route, needed := range routes {
		line := fillPath(route) + " x"
		noEffect := []string{admin.HeaderRequestID, "invalid"} // a write fails after the check of the role
		for name, c := range callers {
			got := c.with(noEffect...).do(line)
			if allowed := c.role.Includes(needed); isRefused(got) == allowed || (!allowed && !strings.HasPrefix(got, c.refusal)) {
				t.Errorf("%s, which needs the role %s, with %s: got %.200s", route, needed, name, got)
			}
		}
		withoutToken := isRefused(anonymous.at(n, "/write").with(noEffect...).do(line))
		if !withoutToken && !admin.RoleOperator.Includes(needed) {
			t.Errorf("%s, which needs the role %s, is allowed at a location with write=on", route, needed)
		}
		isGranted := !withoutToken || (needed == admin.RoleAdmin && grantedToAdminToken(route))
		for _, name := range []string{"viewer token", "admin token"} {
			got := callers[name].at(n, "/write").with(noEffect...).do(line)
			if isRefused(got) == (isGranted && callers[name].role.Includes(needed)) {
				t.Errorf("%s at a location with write=on, with %s: got %.200s", route, name, got)
			}
		}
	}

	administrator := callers["admin token"]
	administrator.at(n, "/read").expect("DELETE /9/connections", "^405")
	anonymous.at(n, "/read").expect("GET /9/http/keyvals", "^200")
	anonymous.at(n, "/read").expect("GET /weir/2/nodes/n1/9/http/keyvals", "^200")
	anonymous.at(n, "/read").expect("GET /weir/2/access", `^200 \{"write":false,"details":false\}`)
	administrator.expect("GET /weir/2/access", `^200 \{"write":true,"details":true,"role":"admin","name":"admin"\}`)
	callers["role local"].expect("GET /9/nginx", `"local\\" is not a role`)
	callers["no variable"].expect("GET /weir/2/none", `the client has no role`)
}

func TestLocationsWithRolesKeepBrowserChecksAndBodyLimits(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n := startRolesNode(t)
	bearer := bearerOf(n, "/both", "ci", admin.RoleAdmin)
	byVariable := apiUser{t: t}.at(n, "/both").with("X-Role", "admin")
	rebinding := []string{"Host", "other.example", "Origin", "http://other.example"}
	for _, line := range []string{"DELETE /9/connections", "POST /weir/2/changes/1/undo"} {
		bearer.with("Sec-Fetch-Site", "cross-site").expect(line, "^403.*CrossOrigin")
		byVariable.with(rebinding...).expect(line, "^403.*UnknownHost")
		bearer.with(rebinding...).expect(line, "^(204|404)")
	}
	for _, line := range []string{"GET /9/http/keyvals", "GET /weir/2/nodes/n1/9/http/keyvals", "GET /weir/2/tokens", "GET /weir/2/backup"} {
		byVariable.with(rebinding...).expect(line, "^403.*UnknownHost")
		bearer.with(rebinding...).expect(line, "^200")
	}

	padding := strings.Repeat(" ", 2*admin.MaxRequestBodyBytes)
	bearer.expect("POST /weir/2/config/diff "+padding+`{"unknown":1}`, `^400.*unknown field`)
	for _, path := range []string{"/weir/2/restore", "/weir/2/config/versions"} {
		conn, err := net.Dial("tcp", n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(harness.Timeout)) // the read reports a failure
		fmt.Fprintf(conn, "POST /tokens%s HTTP/1.1\r\nHost: a\r\nContent-Length: 5000000\r\n\r\n%s", path, padding)
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, " 401 ") {
			t.Errorf("%s without a token, before the end of a large body: got %q, %v", path, line, err)
		}
	}
}

func TestOperatorCannotProxyToUnixSocket(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; }
		server { listen LISTEN; location /api/ { api role=$http_x_role; } location /write/ { api write=on; } }`)
	user := apiUser{t: t, base: "http://" + w.Addr + "/api"}
	for _, line := range []string{
		`POST /9/http/upstreams/app/servers {"server":"unix:/none/a.sock"}`,
		`POST /weir/2/upstreams/app/servers {"server":"UNIX:/none/b.sock"}`,
		`PATCH /weir/2/upstreams/app/servers/127.0.0.1:9 {"server":"unix:/none/c.sock"}`,
	} {
		user.with("X-Role", "operator").expect(line, "^403.*a Unix socket needs the role admin")
		user.with("X-Role", "admin").expect(line, "^20")
	}
	user.base = "http://" + w.Addr + "/write"
	user.expect(`POST /9/http/upstreams/app/servers {"server":"unix:/none/d.sock"}`, "^201")
}

func TestViewerReadsNothingConfidential(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 2, "")
	c.upstream += " keyval_zone zone=flags:32k sync; keyval $arg_k $flag zone=flags;"
	c.start()
	n := c.Nodes[0]
	const api = `location /api/ { api tokens=on; } location /text { add_header X-A MARKER-TEXT; proxy_pass http://127.0.0.1:9; }`
	c.mustApply(n, c.site("second", api), "--now")
	viewer := bearerOf(n, "/api", "viewer", admin.RoleViewer)
	administrator := bearerOf(n, "/api", "admin", admin.RoleAdmin)
	stream := viewer.open("GET /weir/2/events")
	defer stream.Body.Close()

	n.CLI("keyval", "set", "flags", "MARKER-KEY", "MARKER-VALUE")
	administrator.expect(`POST /9/http/keyvals/flags {"MARKER-PLUS-KEY":"MARKER-PLUS-VALUE"}`, "^201")
	administrator.expect(`PATCH /9/http/keyvals/flags {"MARKER-MISSING":"1"}`, "^404")
	administrator.expect(`POST /weir/2/keyval-changes/1/undo`, "^404")
	administrator.expect(`POST /weir/2/upstreams/app/servers {"server":"127.0.0.1:9","down":true}`, "^201")
	administrator.expect(`PUT /weir/2/secrets/key {"value":"MARKER-SECRET"}`, "^200")
	administrator.expect(`PUT /weir/2/secrets/key {"value":"MARKER-SECRET\n1"}`, "^400")
	_, _ = n.Fetch("a", "/text/MARKER-PATH") // it fails, and leaves a trace
	c.awaitPhase(n, c.startRollout(n, c.site("third", api+" marker_unknown;"), 0), rollout.FailedBeforeActivation)
	token := strings.TrimPrefix(administrator.header[1], "Bearer ")
	administrator.expect("DELETE /weir/2/tokens/"+token, "^400") // in place of its name
	administrator.expect(`POST /weir/2/tokens {"name":"`+token+`","role":"viewer"}`, "^400")
	confidential := regexp.MustCompile(fmt.Sprintf(`(?i)MARKER[-_][A-Z-]+|weir backup \d|PRIVATE KEY-|%s|%x`, token, sha256.Sum256([]byte(token))))

	var shownToAdmin []string
	for route := range routeRoles(viewer) {
		if !strings.HasPrefix(route, "GET ") {
			continue
		}
		line := strings.Replace(fillPath(route), "/versions/1", "/versions/2", 1)
		if found := confidential.FindString(viewer.do(line)); found != "" {
			t.Errorf("%s shows %q to a viewer", line, found)
		}
		shownToAdmin = append(shownToAdmin, confidential.FindAllString(administrator.do(line), -1)...)
	}
	for _, want := range []string{"marker-text", "marker-key", "marker-plus-value", "marker-path", "marker_unknown", "weir backup 2"} {
		if !slices.ContainsFunc(shownToAdmin, func(s string) bool { return strings.EqualFold(s, want) }) {
			t.Errorf("no route shows %s to an admin, so the test proves nothing about it", want)
		}
	}

	var seen bytes.Buffer
	for lines := bufio.NewScanner(io.TeeReader(stream.Body, &seen)); lines.Scan() && !strings.Contains(lines.Text(), "127.0.0.1:9"); {
	}
	n.CLI("token", "revoke", "viewer")
	if _, err := io.Copy(&seen, stream.Body); err != nil {
		t.Errorf("the event stream outlasts its token: %v", err)
	}
	if found := confidential.Find(seen.Bytes()); found != nil || !strings.Contains(seen.String(), "127.0.0.1:9") {
		t.Errorf("the event stream shows %q to a viewer, or lacks the new server:\n%s", found, &seen)
	}
}

// newClientCertificate returns a certificate with a common name, signed by ca.
func newClientCertificate(t *testing.T, ca tls.Certificate, name string) tls.Certificate {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		NotBefore:   ca.Leaf.NotBefore,
		NotAfter:    ca.Leaf.NotAfter,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Leaf, ca.Leaf.PublicKey, ca.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: ca.PrivateKey}
}

// TestRolesFromLogins runs the example of the guide.
func TestRolesFromLogins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	encode := base64.RawURLEncoding.EncodeToString
	key := []byte(strings.Repeat("k", 32))
	jwt := func(claims string) []string {
		signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(claims))
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(signed))
		return []string{"Authorization", "Bearer " + signed + "." + encode(mac.Sum(nil))}
	}
	server, err := selfsigned.Generate(selfsigned.ECDSA, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	ca := newStaffCA(t, server)
	harness.WriteTree(t, dir, map[string]string{
		"users":            "ann:{PLAIN}a\nbob:{PLAIN}b\neve:{PLAIN}e\n",
		"keys.json":        `{"keys":[{"kty":"oct","k":"` + encode(key) + `"}]}`,
		"ssl/lb.crt":       string(server.Certificate),
		"ssl/lb.key":       string(server.Key),
		"ssl/staff-ca.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Leaf.Raw})),
	})
	w := harness.StartGuideExample(t, "access.md", "## Take the role from a login", "/etc/weir", dir, "listen 8443", "listen LISTEN")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(server.Certificate)

	for _, major := range []int{1, 2} {
		user := func(location string, certificates ...tls.Certificate) apiUser {
			transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: certificates}, ForceAttemptHTTP2: major == 2}
			t.Cleanup(transport.CloseIdleConnections)
			return apiUser{t: t, client: &http.Client{Transport: transport, Timeout: harness.Timeout}, base: "https://" + w.Addr + location}
		}
		password := user("/password/api")
		response := password.open("GET /")
		if err := response.Body.Close(); err != nil || response.ProtoMajor != major {
			t.Fatalf("got %s, %v; want HTTP/%d", response.Proto, err, major)
		}
		for _, tt := range []struct {
			user          apiUser
			access, write string
		}{
			{password.with("Authorization", basicAuth("ann", "a")), `"role":"admin","name":"ann"`, "^204"},
			{password.with("Authorization", basicAuth("bob", "b")), `"role":"operator","name":"bob"`, "^204"},
			{password.with("Authorization", basicAuth("eve", "e")), `"role":"viewer","name":"eve"`, "^403"},
			{password.with("Authorization", basicAuth("ann", "wrong")), "^401", "^401"},
			{user("/jwt/api").with(jwt(`{"sub":"robot","role":"operator"}`)...), `"role":"operator","name":"robot"`, "^204"},
			{user("/jwt/api").with(jwt(`{"sub":"robot","role":["admin","viewer"]}`)...), "^403.*is not a role", "^403"},
			{user("/jwt/api").with(jwt(`{"sub":"robot"}`)...), "^403.*has no role", "^403"},
			{user("/api", newClientCertificate(t, ca, "deploy")), `"role":"admin","name":"CN=deploy"`, "^204"},
			{user("/api", newClientCertificate(t, ca, "guest")), "^401", "^401"},
			{user("/api"), "^401", "^401"},
		} {
			tt.user.expect("GET /weir/2/access", tt.access)
			tt.user.expect("DELETE /9/connections", tt.write)
		}
	}
}

// newStaffCA returns a CA for client certificates, with the key of pair.
func newStaffCA(t *testing.T, pair selfsigned.KeyPair) tls.Certificate {
	ca, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "staff"},
		NotBefore:             ca.Leaf.NotBefore,
		NotAfter:              ca.Leaf.NotAfter,
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, ca.Leaf.PublicKey, ca.PrivateKey)
	if err == nil {
		ca.Leaf, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ca
}
