package management

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

// cliNode is a weir process that the test controls through the CLI.
type cliNode struct {
	*process.Process
	t             *testing.T
	program, conf string
	addr, dir     string
	client        *http.Client
}

// startCLINode starts weir in front of one backend.
func startCLINode(t *testing.T, server string) *cliNode {
	t.Helper()
	dir, err := os.MkdirTemp("", "weir") // short, because socket paths are limited
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	o := &cliNode{t: t, program: testbuild.Weir(t), dir: dir, conf: filepath.Join(dir, "weir.conf"), addr: harness.FreeAddress(t),
		client: &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}}
	text := fmt.Sprintf(`error_log %[1]s/log info; pid %[1]s/pid; data %[1]s/data; events {} http { access_log off;
		upstream app { zone app 64k; server %[2]s; } upstream fixed { server %[2]s; }
		server { listen %[3]s; location / { proxy_pass http://app; } } }`, dir, server, o.addr)
	if err := os.WriteFile(o.conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	o.start()
	return o
}

func (o *cliNode) start() {
	o.t.Helper()
	var err error
	o.Process, err = process.Start(process.Options{Name: "weir", Program: o.program, Args: []string{"-c", o.conf}, LogFile: filepath.Join(o.dir, "output")})
	if err != nil {
		o.t.Fatal(err)
	}
	p := o.Process
	o.t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	if err := p.AwaitReady(o.t.Context(), harness.Timeout, func() error { _, err := o.run("cluster", "status"); return err }); err != nil {
		o.t.Fatal(err)
	}
}

// run runs a weir command and returns its output.
func (o *cliNode) run(args ...string) (string, error) {
	out, err := exec.CommandContext(o.t.Context(), o.program, append(args, "-c", o.conf)...).CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("weir %s: %w: %s", args, err, out)
	}
	return string(out), nil
}

func (o *cliNode) mustRun(args ...string) string {
	o.t.Helper()
	out, err := o.run(args...)
	if err != nil {
		o.t.Error(err)
	}
	return out
}

// sampleBackends sends n requests and returns the sorted, distinct backends that responded.
func (o *cliNode) sampleBackends(n int) string {
	who := map[string]bool{}
	for range n {
		resp, err := o.client.Get("http://" + o.addr)
		if err != nil {
			who[err.Error()] = true
			continue
		}
		who[resp.Header.Get("X-Server")+strings.TrimPrefix(resp.Status, "200 OK")] = true
		_ = resp.Body.Close() // the body is empty
	}
	return strings.Join(harness.SortedKeys(who), " ")
}

// TestCLIChangesApplyAndPersist checks that CLI changes affect the next request and survive a restart.
func TestCLIChangesApplyAndPersist(t *testing.T) {
	t.Parallel()
	one := harness.StartNamedBackend(t, "one")
	two := harness.StartNamedBackend(t, "two")
	o := startCLINode(t, one)
	step := func(want string, args ...string) {
		t.Helper()
		o.mustRun(args...)
		if got := o.sampleBackends(6); got != want {
			t.Errorf("weir %s: answered by %q, want %q", args, got, want)
		}
	}
	step("one two", "upstream", "add", "app", two, "weight=2", "max_conns=50")
	step("two", "upstream", "drain", "app", one, "--reason", "new disk")
	step("502 Bad Gateway", "upstream", "set", "app", two, "down", "-o", "json")
	step("two", "upstream", "up", "app", two)
	out := o.mustRun("upstream", "list", "app")
	if !strings.Contains(out, "drain by ") || !strings.Contains(out, ": new disk") || !strings.Contains(out, "weight=2 max_conns=50 down") {
		t.Errorf("the list:\n%s", out)
	}
	step("one two", "upstream", "up", "app", one, "--reason", "the disk is in")
	number, _, _ := strings.Cut(strings.Split(o.mustRun("upstream", "history", "app"), "\n")[1], " ")
	step("two", "upstream", "undo", number)
	o.Stop(syscall.SIGTERM, harness.Timeout)
	if _, err := os.Stat(control.SocketPath(filepath.Join(o.dir, "data"))); !os.IsNotExist(err) {
		t.Errorf("the control socket exists after exit: %v", err)
	}
	var exit *exec.ExitError
	if out, err := o.run("upstream", "list"); !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.Contains(out, "is weir running?") {
		t.Errorf("without a running process: %v", err)
	}
	o.start()
	step("two", "upstream", "list")
	step("one two", "upstream", "set", "app", one, "admin_state=none")
	step("one", "upstream", "remove", "app", two)
	if out, err := o.run("upstream", "add", "nothing", two); err == nil || !strings.Contains(out, `"nothing"`) {
		t.Errorf("an unknown upstream: %v", err)
	}
}

// TestKillWhileWriting checks that acknowledged writes survive a kill.
func TestKillWhileWriting(t *testing.T) {
	t.Parallel()
	o := startCLINode(t, harness.StartNamedBackend(t, "one"))
	ctx, cancel := context.WithTimeout(t.Context(), harness.Timeout)
	defer cancel()
	client := controltest.NewClient(control.SocketPath(filepath.Join(o.dir, "data")))
	var acknowledged []string
	enough := make(chan struct{})
	done := make(chan error, 1)
	go func() {
		for n := 0; ; n++ {
			server := fmt.Sprintf("10.0.%d.%d:80", n/256, n%256)
			if _, err := client.AddServer(ctx, "app", servers.AddServerRequest{Server: server}); err != nil {
				done <- err
				return
			}
			acknowledged = append(acknowledged, server)
			if n == 30 {
				close(enough)
			}
		}
	}()
	select {
	case <-enough:
	case err := <-done:
		t.Fatal(err)
	}
	o.Stop(syscall.SIGKILL, harness.Timeout)
	var apiErr *admin.Error
	var unreachable *control.UnreachableError
	if err := <-done; !errors.As(err, &unreachable) && (!errors.As(err, &apiErr) || apiErr.Code != admin.OutcomeUnknown) {
		t.Errorf("interrupted write: got %v, want unreachable or outcome unknown", err)
	}
	startedAt := time.Now()
	o.start()
	u, err := client.Upstream(ctx, "app")
	if err != nil {
		t.Fatal(err)
	}
	for _, server := range acknowledged {
		if !slices.ContainsFunc(u.Servers, func(s servers.Server) bool { return s.Server == server }) {
			t.Errorf("acknowledged server %s was lost", server)
		}
	}
	t.Logf("%d writes acknowledged, recovered after %s", len(acknowledged), time.Since(startedAt))
}
