package management

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/audit"
)

// checkAuditLog returns an error unless the node shows each line of "source node action target outcome reason" exactly once.
func checkAuditLog(n *harness.Node, want ...string) error {
	var list audit.List
	if err := json.Unmarshal([]byte(n.CLI("audit", "-o", "json")), &list); err != nil {
		return err
	}
	var lines []string
	for _, e := range list.Entries {
		fields := []string{e.Source, e.Node, e.Action, e.Target, string(e.Outcome), e.Reason}
		lines = append(lines, strings.Join(slices.DeleteFunc(fields, func(f string) bool { return f == "" }), " "))
	}
	text := "\n" + strings.Join(lines, "\n\n") + "\n"
	for _, line := range want {
		if strings.Count(text, "\n"+line+"\n") != 1 {
			return fmt.Errorf("%s does not show %q exactly once:\n%s", n.Name, line, strings.Join(lines, "\n"))
		}
	}
	return nil
}

func TestAuditLogSurvivesFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.MainConf = "audit_log audit.log;"
	}
	c.LocationConf = "location /api { api write=on; } location /read-only { api; }"
	c.WriteConf("upstream app { zone app 64k; } keyval_zone zone=flags:64k sync;")
	c.Start()
	c.AwaitHealthy()
	one := c.Nodes[0]
	two := c.Nodes[1]
	three := c.Nodes[2]
	var want []string
	check := func(n *harness.Node, more ...string) {
		t.Helper()
		want = append(want, more...)
		if err := checkAuditLog(n, want...); err != nil {
			t.Fatal(err)
		}
	}

	for line := range strings.Lines(harness.CodeBlocks(t, "docs/guides/audit.md", "")[0].Text) {
		words, reason, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "sudo weir "), " '")
		args := strings.Fields(strings.Replace(words, "10.0.0.3", "127.0.0.1", 1))
		if reason != "" {
			args = append(args, strings.TrimSuffix(reason, "'"))
		}
		if out := one.CLI(args...); args[0] == "audit" && !strings.Contains(out, "succeeded  more capacity  weight=2") {
			t.Errorf("the guide's command prints:\n%s", out)
		}
	}
	for _, n := range []*harness.Node{one, two} {
		n.CLI("upstream", "drain", "app", "127.0.0.1:8080", "--request", strings.Repeat("a", 32), "--reason", "retried")
	}
	for _, path := range []string{"/api/9/http/keyvals/flags", "/read-only/9/http/keyvals/flags", "/read-only/weir/2/config/rollback"} {
		response, err := http.Post("http://"+two.Addr+path, "application/json", strings.NewReader(`{"beta":"VALUE"}`))
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
	}
	backup := one.Path("backup")
	one.CLI("backup", backup, "--reason", "nightly")
	three.CLI("upgrade", "--watch", "100ms", "--reason", "new binary")
	three.AdoptNewProcess()
	check(two,
		"socket "+one.Name+" server.add app 127.0.0.1:8080 succeeded more capacity",
		"socket "+one.Name+" server.set app 127.0.0.1:8080 succeeded retried",
		"api "+two.Name+" keyval.set flags beta succeeded",
		"api "+two.Name+" keyval.set flags refused",
		"api "+two.Name+" config.rollback refused",
		"socket "+one.Name+" backup.export succeeded nightly",
		"socket "+three.Name+" process.upgrade "+three.Name+" succeeded new binary",
	)
	var lines string
	for _, n := range c.Nodes {
		text, _ := os.ReadFile(n.Path("audit.log"))
		lines += string(text)
	}
	if strings.Count(lines, "\n") != len(want) || strings.Contains(lines, "VALUE") {
		t.Errorf("want one line per entry, without a value:\n%s", lines)
	}

	two.CLI("restore", backup)
	one.CLI("cluster", "keys", "rotate", "sticky", "--reason", "last words")
	one.Kill()
	if err := os.RemoveAll(one.Path("data")); err != nil {
		t.Fatal(err)
	}
	check(three, "socket "+one.Name+" keys.rotate sticky succeeded last words")

	three.Kill()
	two.CLI("node", "drain", "--timeout", "0", "--reason", "no quorum")
	if err := syscall.Kill(two.PID(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	want = append(want, "socket "+two.Name+" process.drain "+two.Name+" succeeded no quorum")
	want = append(want, "signal "+two.Name+" process.reload "+two.Name+" succeeded")
	c.Await("the reload", func() error { return checkAuditLog(two, want...) })
	two.Quit()
	two.Start()
	three.Start()
	want = append(want, "signal "+two.Name+" process.stop "+two.Name+" succeeded")
	c.Await("the whole log after the restart", func() error { return checkAuditLog(three, want...) })
}

func TestAuditLogHasOutcomesThatFollowTheResponse(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSecretCluster(t, 3)
	one := c.Nodes[0]
	two := c.Nodes[1]
	three := c.Nodes[2]
	c.start()
	c.AwaitHealthy()
	c.run(one, "", 0, "", "config", "apply", c.site("second", ""), "--now", "--reason", "good")
	c.run(one, "", 0, "", "config", "apply", c.site("third", ""), "--dry-run", "--reason", "dry")
	c.run(one, "", 1, "", "config", "apply", c.site("fourth", "include @local/missing.conf;"), "--now", "--reason", "bad")
	c.run(one, "", 0, "", "cluster", "restart", "--watch", "100ms", "--reason", "rolling")
	for _, n := range c.Nodes {
		n.AdoptNewProcess()
	}
	c.run(three, "", 0, "", "cluster", "leave", "--reason", "retired")
	want := []string{
		"socket " + one.Name + " config.apply version 2 succeeded good",
		"socket " + one.Name + " config.apply failed bad",
		"socket " + three.Name + " cluster.leave " + three.Name + " succeeded retired",
	}
	for _, n := range c.Nodes {
		want = append(want, "socket "+one.Name+" node.upgrade "+n.Name+" succeeded rolling")
	}
	c.Await("all outcomes", func() error { return checkAuditLog(two, want...) })
	if out := two.CLI("audit"); strings.Contains(out, " dry ") {
		t.Errorf("a dry run counts as a change:\n%s", out)
	}
}
