package management

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
)

const tokenAPIConf = `upstream app { zone app 64k; server 127.0.0.1:9; } server { listen LISTEN; location /api/ { api tokens=on; } }`

// TestTokenGuide runs the commands of the guide on a node without a cluster.
func TestTokenGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	create := harness.CodeBlocks(t, "docs/guides/access.md", "## Create and use a token")
	revoke := harness.CodeBlocks(t, "docs/guides/access.md", "## List and revoke tokens")
	adapt := strings.NewReplacer("127.0.0.1:8080", n.Addr, "sudo weir", c.Binary, "curl", "curl -s").Replace
	harness.WriteTree(t, n.Path(""), map[string]string{
		"weir.conf": "error_log error.log notice; pid weir.pid; data data; http { access_log off; " + adapt(create[0].Text) + " }",
	})
	run := func(script string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", adapt(script))
		cmd.Dir = c.Dir
		cmd.Env = append(os.Environ(), "WEIR_CONF="+n.Path("weir.conf"))
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
		return string(out)
	}
	n.Start()
	if got := run(create[1].Text); got != create[1].WantOutput {
		t.Errorf("got %s, want %s", got, create[1].WantOutput)
	}
	token := run("cat ci.token")
	if !regexp.MustCompile(`^weir_[0-9a-f]{64}\n$`).MatchString(token) {
		t.Fatalf("the standard output is %q", token)
	}
	token = strings.TrimSpace(token)
	user := apiUser{t: t}.at(n, "/api").with("Authorization", "Bearer "+token)
	n.Quit()
	n.Start()
	user.expect("GET /weir/2/access", "^200")
	if got := run(revoke[0].Text); !regexp.MustCompile(`(?s)ci +operator +valid.*revoked token ci\n$`).MatchString(got) {
		t.Errorf("got %s", got)
	}
	user.expect("GET /weir/2/access", `^401.*was revoked`)
	if err := n.CheckOutput("^weir: the name of a token cannot start", "token", "revoke", token); err != nil {
		t.Error(err)
	}
	if got := run("grep -rl " + token + " " + n.Path("") + " -D skip || true"); got != "" {
		t.Errorf("the token is in %s", got)
	}

	brief := regexp.MustCompile(`weir_\w+`).FindString(n.CLI("token", "create", "brief", "--role", "viewer", "--expires", "2s"))
	user = user.with("Authorization", "Bearer "+brief)
	stream := user.open("GET /weir/2/events")
	defer stream.Body.Close()
	if _, err := io.Copy(io.Discard, stream.Body); err != nil {
		t.Errorf("the event stream outlasts its token: %v", err)
	}
	user.expect("GET /weir/2/access", `^401.*expired`)
}

func TestTokensInCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.Configure(tokenAPIConf)
	c.Start()
	c.AwaitHealthy()
	leader := c.Leader()
	var followers []*harness.Node
	for _, n := range c.Nodes {
		if n != leader {
			followers = append(followers, n)
		}
	}
	expectEverywhere := func(u apiUser, want string) {
		t.Helper()
		for _, n := range c.Nodes {
			u.at(n, "/api").expect("GET /weir/2/access", want)
		}
	}
	kept := bearerOf(followers[0], "/api", "root", admin.RoleAdmin)
	expectEverywhere(kept, `^200.*"root"`)
	kept.expect(`POST /9/http/upstreams/app/servers {"server":"127.0.0.1:10"}`, "^201")
	leader.AwaitOutput(`token:root at 127.0.0.1:\d+ on `+followers[0].Name, "upstream", "history")
	revoked := bearerOf(leader, "/api", "revoked", admin.RoleAdmin)
	expectEverywhere(revoked, "^200")
	backup := filepath.Join(c.Dir, "backup")
	leader.CLI("backup", backup)

	frozen := followers[1]
	frozen.Freeze()
	if got := leader.CLI("token", "revoke", "revoked"); !strings.Contains(got, "not yet in effect on all nodes: "+frozen.Name) {
		t.Errorf("revoke does not name the frozen node: %s", got)
	}
	frozen.Thaw()
	revoked.at(frozen, "/api").expect(`POST /weir/2/cache/purge {}`, "^(401|503)") // 503 until it reaches a node again
	c.AwaitFormed()
	c.AwaitHealthy()
	expectEverywhere(revoked, "^401")

	later := bearerOf(leader, "/api", "later", admin.RoleAdmin)
	leader.CLI("restore", backup)
	expectEverywhere(revoked, "^401")
	expectEverywhere(later, "^200")

	for _, n := range c.Nodes {
		n.Kill()
	}
	alone := followers[0]
	alone.Start()
	kept.expect("GET /weir/2/health", "^200")
	kept.expect("GET /weir/2/backup?force=true", "^503.*NoQuorum.*has only the role viewer")
	revoked.at(alone, "/api").expect("GET /weir/2/health", "^401")
	leader.Start()
	c.AwaitFormed()
	kept.expect("GET /weir/2/backup", "^200")
}

// TestRoleSurvivesForwarding sends writes over connections that the old process of an upgrade still holds.
func TestRoleSurvivesForwarding(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	conf := strings.NewReplacer("LISTEN", n.Addr, "tokens=on", "tokens=on role=$http_x_role").Replace(tokenAPIConf)
	harness.WriteTree(t, n.Path(""), map[string]string{
		"weir.conf": "error_log error.log notice; pid weir.pid; data data; http { access_log off; " + conf + " }",
	})
	n.Start()
	header := func(name string, role admin.Role) string {
		return strings.Join(bearerOf(n, "", name, role).header, ": ")
	}
	var finishRequests []func()
	for line, status := range map[string]int{
		header("operator", admin.RoleOperator): http.StatusNoContent,
		header("viewer", admin.RoleViewer):     http.StatusForbidden,
		header("revoked", admin.RoleAdmin):     http.StatusUnauthorized,
		"X-Role: operator":                     http.StatusNoContent,
		"X-Role: viewer":                       http.StatusForbidden,
		"X-Other: 1":                           http.StatusUnauthorized,
	} {
		conn, err := net.Dial("tcp", n.Addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		responses := bufio.NewReader(conn)
		expect := func(status int) {
			response, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if response.StatusCode != status {
				t.Errorf("%.20s: got %s, want %d", line, response.Status, status)
			}
		}
		fmt.Fprintf(conn, "DELETE /api/9/connections HTTP/1.1\r\nHost: a\r\n%s\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n", line)
		expect(http.StatusContinue)
		finishRequests = append(finishRequests, func() {
			fmt.Fprint(conn, " ")
			expect(status)
		})
	}
	n.Upgrade()
	n.CLI("token", "revoke", "revoked")
	for _, finish := range finishRequests {
		finish()
	}
}

func TestTokensInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 2)
	mixed := harness.NewMixedCluster(c)
	current := c.Nodes[0]
	old := c.Nodes[1]
	c.Configure(tokenAPIConf)
	mixed.StartWith(old, mixed.OldBinary)
	current.Start()
	c.AwaitFormed()
	mixed.MakeLeader(old)
	c.AwaitFormed()
	old.AwaitOutput("created token ci", "token", "create", "ci", "--role", "admin")
	user := bearerOf(current, "/api", "deploy", admin.RoleAdmin)
	for _, n := range c.Nodes {
		user.at(n, "/api").expect("GET /weir/2/tokens", `^200.*"ci".*"deploy"`)
	}
	backup := filepath.Join(c.Dir, "backup")
	current.CLI("backup", backup)
	if got := current.CLI("token", "revoke", "deploy"); got != "revoked token deploy\n" {
		t.Errorf("got %s", got)
	}
	old.CLI("restore", backup)
	for _, n := range c.Nodes {
		user.at(n, "/api").expect("GET /weir/2/access", "^401")
		n.CheckNoFormatErrors()
	}
}
