package management

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/node/feature/servers"
)

func basicAuth(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// startGuardedAPI runs an API in locations with different access checks. It returns a bearer token for /jwt.
func startGuardedAPI(t *testing.T) (w *harness.Weir, bearer string) {
	dir := t.TempDir()
	encode := base64.RawURLEncoding.EncodeToString
	key := []byte(strings.Repeat("k", 32))
	for name, text := range map[string]string{
		"users": "ann:{PLAIN}secret\nj\xf6rg\x1b" + strings.Repeat("x", 300) + ":{PLAIN}secret\nlog on me:{PLAIN}secret\n",
		"keys":  `{"keys":[{"kty":"oct","k":"` + encode(key) + `"}]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	token := encode([]byte(`{"alg":"HS256"}`)) + "." + encode([]byte(`{"sub":"robot"}`))
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(token))
	return harness.StartWeir(t, strings.ReplaceAll(`upstream app { zone app 64k; server 127.0.0.1:9; }
		server { listen LISTEN; server_name lb.example *.ops.example; auth_basic_user_file DIR/users;
			location /open { api write=on; }
			location /basic { api write=on; auth_basic weir; }
			location /any { api write=on; satisfy any; allow all; auth_basic weir; }
			location /except { api write=on; limit_except GET { auth_basic weir; } }
			location /if/ { api write=on; if ($request_method) { set $seen 1; } }
			location /jwt { api write=on; auth_jwt weir; auth_jwt_key_file DIR/keys; }
			location /request { api write=on; auth_request /yes; }
			location = /yes { return 204; }
			location = /dashboard.html { if ($request_method) { set $seen 1; } }
		}`, "DIR", dir)), "Bearer " + token + "." + encode(mac.Sum(nil))
}

func TestAPIRefusesDNSRebinding(t *testing.T) {
	t.Parallel()
	w, bearer := startGuardedAPI(t)
	hostname, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	const other = "other.example:8080"
	for _, c := range []struct {
		location, host, authorization string
		want                          int
	}{
		{"open", other, "", 403}, {"open", "lb.example.other.example", "", 403}, {"open", "127.0.0.1.other.example", "", 403},
		{"open", other, basicAuth("ann", "secret"), 403}, {"any", other, basicAuth("ann", "wrong"), 403}, {"request", other, "", 403}, {"if", other, "", 403},
		{"open", w.Addr, "", 204}, {"open", "[::1]:8080", "", 204}, {"open", "LocalHost.:80", "", 204}, {"open", hostname, "", 204},
		{"open", "LB.example:8080", "", 204}, {"open", "a.ops.example", "", 204}, {"if", w.Addr, "", 204},
		{"basic", other, basicAuth("ann", "secret"), 204}, {"except", other, basicAuth("ann", "secret"), 204}, {"except", other, "", 401},
		{"jwt", other, bearer, 204}, {"request", other, bearer, 204},
	} {
		header := []string{"Host", c.host, "Origin", "http://" + c.host}
		if c.authorization != "" {
			header = append(header, "Authorization", c.authorization)
		}
		r := apiRequest(t, "DELETE", "http://"+w.Addr+"/"+c.location+"/9/connections", "", header...)
		if r.status != c.want || (c.want == 403 && !strings.Contains(r.body, "server_name")) {
			t.Errorf("%+v: %+v", c, r)
		}
	}
	url := "http://" + w.Addr + "/open/9/connections"
	if r := apiRequest(t, "DELETE", url, "", "Host", other); r.status != 204 {
		t.Errorf("write by a non-browser client: got %+v, want status 204", r)
	}
	if r := apiRequest(t, "GET", url, "", "Host", other, "Origin", "http://"+other); r.status != 200 {
		t.Errorf("a read by a browser: %+v", r)
	}
	if r := apiRequest(t, "GET", "http://"+w.Addr+"/dashboard.html", ""); r.status != 200 {
		t.Errorf("the dashboard behind an if: %+v", r)
	}
}

func TestAPIRecordsOnlyVerifiedUsers(t *testing.T) {
	t.Parallel()
	w, bearer := startGuardedAPI(t)
	odd := "j\xf6rg\x1b" + strings.Repeat("x", 300)
	for i, c := range []struct{ location, authorization, want string }{
		{"open", basicAuth("ann", "secret"), ""},
		{"open", basicAuth(odd, "x"), ""},
		{"any", basicAuth("ann", "wrong"), ""},
		{"request", basicAuth("ann", "wrong"), ""},
		{"basic", basicAuth("ann", "secret"), "ann at "},
		{"except", basicAuth("ann", "secret"), "ann at "},
		{"basic", basicAuth(odd, "secret"), `j\xf6rg\x1b` + strings.Repeat("x", 53) + "… at "},
		{"basic", basicAuth("log on me", "secret"), `log on\x20me at `},
		{"jwt", bearer, "robot at "},
	} {
		r := apiRequest(t, "POST", "http://"+w.Addr+"/"+c.location+"/9/http/upstreams/app/servers",
			fmt.Sprintf(`{"server":"127.0.0.1:%d"}`, 10+i), "Authorization", c.authorization)
		var changes []servers.ServerChangeRecord
		if err := json.Unmarshal([]byte(w.Get("/open/weir/2/changes")), &changes); err != nil || r.status != 201 {
			t.Fatalf("%+v: %+v, %v", c, r, err)
		}
		if !strings.HasPrefix(changes[0].Actor, "api: "+c.want+"127.") || changes[0].Node != "" {
			t.Errorf("%+v: recorded as %q on %q", c, changes[0].Actor, changes[0].Node)
		}
	}
}

// TestAPIClientSurvivesForwarding sends a write over a connection that the old process of an upgrade still holds.
func TestAPIClientSurvivesForwarding(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.HTTP = fmt.Sprintf(`server { listen %s; server_name lb.example; location /api/ { api write=on; } }`, n.Addr)
	c.AwaitRequestsAtShutdown = true
	n.WriteConf()
	c.Start()
	conn, err := net.Dial("tcp", n.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// The server sends 100 once the API reads the body. The request is then in flight and outlasts the upgrade.
	fmt.Fprint(conn, "DELETE /api/9/connections HTTP/1.1\r\nHost: lb.example\r\nOrigin: http://lb.example\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n")
	responses := bufio.NewReader(conn)
	expect := func(status int) {
		t.Helper()
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != status {
			t.Fatalf("got %s, want %d", resp.Status, status)
		}
	}
	expect(http.StatusContinue)
	n.Upgrade()
	fmt.Fprint(conn, " ")
	expect(http.StatusNoContent)
}

func TestAPIRefusesControlCharacters(t *testing.T) {
	t.Parallel()
	w := harness.StartWeir(t, `upstream app { zone app 64k; server 127.0.0.1:9; } server { listen LISTEN; location /api/ { api write=on; } }`)
	var list []apiServer
	w.ServersRequest("GET", "", "", "", &list)
	servers := "http://" + w.Addr + "/api/9/http/upstreams/app/servers/"
	for _, text := range []string{`a\nb`, `\u001b[2J`, `a\u0000`, `\u009b`, `\u202e`, strings.Repeat("a", 400)} {
		for body, code := range map[string]string{
			`{"server":"127.0.0.1:10","route":"` + text + `"}`: "UpstreamBadRoute",
			`{"server":"unix:/run/` + text + `"}`:              "UpstreamBadAddress",
			`{"server":"a.example","service":"` + text + `"}`:  "UpstreamBadService",
		} {
			for method, url := range map[string]string{"POST": servers, "PATCH": fmt.Sprint(servers, list[0].ID)} {
				if r := apiRequest(t, method, url, body); r.status != 400 || !strings.Contains(r.body, code) {
					t.Errorf("%s %s: %+v", method, body, r)
				}
			}
		}
	}
}
