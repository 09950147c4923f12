package management

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/fifo"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// withBlocks writes a version that has further http directives, and a further top-level block.
func (c *sharedCluster) withBlocks(name, http, top string) string {
	path := c.site(name, "")
	harness.WriteTree(c.T, filepath.Dir(path), map[string]string{
		"site.conf": fmt.Sprintf("http {\naccess_log off;\n%s\ninclude conf.d/*.conf;\n%s\n}\n%s\n", c.upstream, http, top),
	})
	return path
}

func TestVersionThatIsTooLargeIsRefused(t *testing.T) {
	testtier.Slow(t)
	t.Setenv("GOMEMLIMIT", "100MiB")
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	pid := n.CurrentPID()
	const ring = "upstream ring { hash $uri consistent; server 127.0.0.1:1 weight=60000; server 127.0.0.1:2 weight=60000; }" // 150 MB
	for _, flag := range []string{"--dry-run", "--force"} {
		c.expect(n, 1, "to load, but this node can spare only", "apply", flag, c.withBlocks("large", ring, ""))
	}
	c.expect(n, 1, `the largest zone is "all"`, "apply", c.withBlocks("zone", "limit_req_zone $uri zone=all:200m rate=1r/s;", ""))
	if peak := harness.ProcessMemory(t, pid, "VmHWM"); peak > 100<<20 {
		t.Errorf("the serving process has taken %d MB", peak>>20)
	}
	c.mustApply(n, c.withBlocks("small", "limit_req_zone $uri zone=all:10m rate=1r/s;", ""), "--now")
}

// trialPID returns the PID of the process in which a node tests a version, or 0.
func trialPID(parent int) int {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for _, child := range strings.Fields(string(children)) {
			if title, _ := os.ReadFile("/proc/" + child + "/cmdline"); strings.HasPrefix(string(title), "weir: trial load") {
				pid, _ := strconv.Atoi(child)
				return pid
			}
		}
	}
	return 0
}

// loadGate is an included file that blocks each load of a version until the test lets it pass.
type loadGate struct {
	t    *testing.T
	path string
}

// replace puts a new named pipe, or else an empty file, in the gate's place.
func (g *loadGate) replace(withPipe bool) {
	g.t.Helper()
	mode := map[bool]uint32{true: syscall.S_IFIFO, false: syscall.S_IFREG}[withPipe]
	if err := errors.Join(syscall.Mknod(g.path+".new", mode|0o644, 0), os.Rename(g.path+".new", g.path)); err != nil {
		g.t.Fatal(err)
	}
}

// await lets some loads pass, and returns while the next one is blocked. Later loads are not blocked.
func (g *loadGate) await(passing int) {
	g.t.Helper()
	for i := 0; i <= passing; i++ {
		writer, err := fifo.OpenFile(g.path, os.O_WRONLY, 0)
		if err != nil {
			g.t.Fatalf("load %d: %v", i+1, err)
		}
		g.t.Cleanup(func() { writer.Close() })
		g.replace(i < passing)
		if i < passing {
			writer.Close()
		}
	}
}

// gatedSite writes a version that includes a closed gate.
func (c *sharedCluster) gatedSite(n *harness.Node) (path string, gate *loadGate) {
	gate = &loadGate{t: c.T, path: n.Path("local/gate.conf")}
	gate.replace(true)
	return c.site("gated", "include @local/gate.conf;"), gate
}

func TestTrialLoadIsConfined(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	n := c.Nodes[0]
	original := c.Binary
	c.Binary = original + "-replaced"
	if err := os.Link(original, c.Binary); err != nil {
		t.Fatal(err)
	}
	c.start()
	if err := os.Remove(c.Binary); err != nil { // as a package upgrade does
		t.Fatal(err)
	}
	c.Binary = original

	site, gate := c.gatedSite(n)
	r := c.startRollout(n, site, 0)
	gate.await(0)
	trial := trialPID(n.CurrentPID())
	if score, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", trial)); string(score) != "1000\n" {
		t.Fatalf("oom_score_adj is %q, %v", score, err)
	}
	if err := syscall.Kill(trial, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	c.awaitPhase(n, r, rollout.Done)
	if r.Phase != rollout.FailedBeforeActivation || !strings.Contains(fmt.Sprint(r.Errors), "was killed") {
		t.Errorf("got %+v", r)
	}
	c.awaitServed("first")

	gate.replace(true)
	c.startRollout(n, site, 0)
	gate.await(0)
	trial = trialPID(n.CurrentPID())
	n.Kill()
	c.Await("the end of the trial", func() error {
		if title, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", trial)); len(title) > 0 {
			return errors.New("it still runs")
		}
		return nil
	})
}

func TestVersionThatCrashedNodeIsNotRetried(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	const crashed = "crashed or was killed while loading"

	site, gate := c.gatedSite(n)
	r := c.startRollout(n, site, 0)
	gate.await(1) // after the trial, the serving process loads it
	n.Kill()
	n.Start()
	c.awaitPhase(n, r, rollout.Done)
	if r.Phase != rollout.FailedBeforeActivation {
		t.Errorf("the interrupted rollout is %s", r.Phase)
	}
	c.expect(n, 1, crashed, "apply", "--now", site)
	c.mustApply(n, "--now", "--force", site)

	interruptStart := func(signal syscall.Signal) {
		n.Quit()
		gate.replace(true)
		n.Launch()
		gate.await(1)
		n.Stop(signal, harness.Timeout)
		n.Launch()
		n.MarkUp()
	}
	interruptStart(syscall.SIGTERM)
	c.awaitServed("gated")

	interruptStart(syscall.SIGKILL)
	n.AwaitOutput(crashed, "config", "status")
	n.CLI("-s", "reload")
	c.awaitServed("gated")

	interruptStart(syscall.SIGKILL)
	n.AwaitOutput(crashed, "config", "status")
	c.AwaitFormed()
	c.expect(n, 0, "version 1 is active", "rollback")
	c.awaitServed("first")
}

func TestVersionThatWouldFailClientsNeedsForce(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newSharedCluster(t, 1, "")
	c.start()
	n := c.Nodes[0]
	tcp := loopback.FreeAddr(t).String()
	udp := loopback.FreeAddr(t).String()
	backend, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	parts := map[string]string{
		"shop":   "server { include @local/listen.conf; server_name shop.example; return 200; }",
		"idle":   "server { include @local/listen.conf; server_name idle.example; return 200; }",
		"canary": "upstream app_v2 { zone v2 1m; server " + harness.StartNamedBackend(t, "two") + "; }",
		"tcp":    fmt.Sprintf("server { listen %s; proxy_pass %s; }", tcp, harness.StartNamedBackend(t, "tcp")),
		"udp":    fmt.Sprintf("server { listen %s udp; proxy_pass %s; }", udp, backend.LocalAddr()),
	}
	without := func(name string) string {
		p := maps.Clone(parts)
		delete(p, name)
		return c.withBlocks("no-"+name, p["shop"]+p["idle"]+p["canary"], "stream { "+p["tcp"]+p["udp"]+" }")
	}
	c.mustApply(n, "--now", without("change"))
	c.expect(n, 0, "is valid", "apply", "--dry-run", without("tcp"))

	if _, err := n.Fetch("shop.example", "/"); err != nil {
		t.Fatal(err)
	}
	for network, addr := range map[string]string{"tcp": tcp, "udp": udp} {
		conn, err := net.Dial(network, addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "G")
	}
	if _, _, err := backend.ReadFrom(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	n.CLI("release", "start", "app", "--to", "app_v2")
	for name, want := range map[string]string{
		"shop":   `drops the host name "shop.example"`,
		"canary": `drops upstream "app_v2"`,
		"tcp":    "closes " + tcp + ", which is in use: it has 1 open connection",
		"udp":    "closes " + udp + " udp, which is in use",
	} {
		c.expect(n, 1, want, "apply", without(name))
	}
	c.expect(n, 1, `there is no certificate "shop"`, "apply", c.site("tls", "listen "+loopback.FreeAddr(t).String()+" ssl; ssl_certificate managed:shop;"))
	c.mustApply(n, "--now", without("idle"))

	// The return to the previous version only warns, although the version before had its clients.
	added := loopback.FreeAddr(t).String()
	parts["shop"] += "server { listen " + added + "; return 500; }"
	c.mustApply(n, "--now", without("nothing"))
	resp, err := http.Get("http://" + added + "/")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	c.expect(n, 0, "warning: the version closes "+added+", which is in use", "rollback")

	c.expect(n, 1, "had 1 request since the node started; --force", "rollback", "1")
	c.expect(n, 0, `warning: the version drops upstream "app_v2"`, "rollback", "1", "--force")
}
