package management

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// remoteUser is an unprivileged user on the clients' host, with a token and a checkout that it cannot write to.
type remoteUser struct {
	cluster  *harness.Cluster
	checkout string
	env      []string
}

// run runs a weir command as the user.
func (u remoteUser) run(args ...string) (string, error) {
	c := u.cluster
	asNobody := []string{"--reuid", "65534", "--regid", "65534", "--clear-groups", "env", "--chdir", u.checkout, "--ignore-environment"}
	out, err := c.Clients.Command(program.Require(c.T, "setpriv"), slices.Concat(asNobody, u.env, []string{c.Binary}, args)...).CombinedOutput()
	return string(out), err
}

func (u remoteUser) mustRun(args ...string) string {
	u.cluster.T.Helper()
	out, err := u.run(args...)
	if err != nil {
		u.cluster.T.Fatalf("weir %s: %v: %s", args, err, out)
	}
	return out
}

// auditLines returns the person, action, outcome and reason of each entry of the audit log.
func (u remoteUser) auditLines() (lines []string, err error) {
	out, err := u.run("audit", "--limit", "1000", "-o", "json")
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	var log struct {
		Entries []struct{ Person, Action, Outcome, Reason string }
	}
	if err := json.Unmarshal([]byte(out), &log); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	for _, e := range log.Entries {
		lines = append(lines, strings.TrimSpace(strings.Join([]string{e.Person, e.Action, e.Outcome, e.Reason}, " ")))
	}
	return lines, nil
}

// TestTeamOperatesRemotely deploys from another host without root, also while a node is down, and then finds every action in
// the audit log although the leader's disk is lost.
func TestTeamOperatesRemotely(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewClusterIn(t, network.New(t, "10.77.0.0/24"), 3)
	var servers []string
	for _, n := range c.Nodes {
		n.MainConf = "shared_config {} api_listen 7948;"
		servers = append(servers, fmt.Sprintf("https://%s:7948", n.Host.Addr))
	}
	c.Configure("server { listen LISTEN; }")
	c.Start()
	first := c.Nodes[0]
	checkout := filepath.Join(filepath.Dir(c.Binary), t.Name()) // other users can reach this directory
	if err := os.Mkdir(checkout, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(checkout) })
	newUser := func(name, role string) remoteUser {
		return remoteUser{c, checkout, []string{
			"WEIR_TOKEN=" + first.CreateToken(name, role),
			"WEIR_SERVER=" + strings.Join(servers, ","),
			"WEIR_PIN=" + strings.TrimSpace(first.CLI("cluster", "identity")),
		}}
	}
	deploy := newUser("deploy", "admin")
	support := newUser("support", "viewer")

	_, port, _ := strings.Cut(first.Addr, ":")
	release := func(text string) {
		t.Helper()
		writeTestFile(t, filepath.Join(checkout, "site.conf"), fmt.Sprintf(`http { access_log off;
			upstream app { zone app 64k; server 127.0.0.1:9; } keyval_zone zone=flags:64k sync; keyval $arg_flag $flag zone=flags;
			server { listen %s; return 200 %s; } }`, port, text))
		deploy.mustRun("config", "check", "site.conf")
		deploy.mustRun("config", "apply", "--now", "--reason", text, "site.conf")
		awaitResponses(c, text)
	}
	release("one")
	release("two")
	deploy.mustRun("config", "rollback", "--reason", "all up")
	awaitResponses(c, "one")

	first.Kill()
	first.Unplug()
	release("three")
	deploy.mustRun("config", "rollback", "--reason", "one down")
	awaitResponses(c, "one")
	first.Replug()
	first.Start()
	c.AwaitFormed()
	awaitResponses(c, "one")

	want := []string{
		"deploy config.apply succeeded one", "deploy config.apply succeeded two", "deploy config.rollback succeeded all up",
		"deploy config.apply succeeded three", "deploy config.rollback succeeded one down",
	}
	support.mustRun("upstream", "list")
	for action, args := range viewerWrites() {
		if out, err := support.run(args...); err == nil || !strings.Contains(out, "role") {
			t.Errorf("weir %s as a viewer: %v: %s", args, err, out)
		}
		want = append(want, "support "+action+" refused")
	}

	leader := c.Leader()
	leader.Kill()
	if err := os.RemoveAll(leader.Path("data")); err != nil {
		t.Fatal(err)
	}
	c.Await("every action in the audit log", func() error {
		lines, err := support.auditLines()
		for _, line := range want {
			if err == nil && !slices.Contains(lines, line) {
				err = fmt.Errorf("%q is not among %q", line, lines)
			}
		}
		return err
	})
}

// viewerWrites returns commands that a viewer may not run, by their action in the audit log.
func viewerWrites() map[string][]string {
	return map[string][]string{
		"config.apply":     {"config", "apply", "--now", "site.conf"},
		"config.rollback":  {"config", "rollback"},
		"server.add":       {"upstream", "add", "app", "127.0.0.1:10"},
		"server.set":       {"upstream", "drain", "app", "127.0.0.1:9"},
		"server.remove":    {"upstream", "remove", "app", "127.0.0.1:9"},
		"keyval.set":       {"keyval", "set", "flags", "a", "1"},
		"cache.purge":      {"cache", "purge", "http://example.com/"},
		"token.create":     {"token", "create", "mine", "--role", "admin", "--expires", "1h"},
		"token.revoke":     {"token", "revoke", "deploy"},
		"keys.rotate":      {"cluster", "keys", "rotate", "sticky"},
		"cluster.transfer": {"cluster", "transfer"},
		"backup.export":    {"backup", "-"},
	}
}

// awaitResponses waits until every running node responds with text.
func awaitResponses(c *harness.Cluster, text string) {
	c.T.Helper()
	for _, n := range c.Running() {
		c.Await(n.Name+" to respond with "+text, func() error {
			got, err := n.Fetch("example.com", "/")
			if err == nil && got != text {
				err = fmt.Errorf("got %q", got)
			}
			return err
		})
	}
}
