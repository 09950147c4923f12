package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// fakeCloud is a provider for one example hook. testdata/fakecloud.sh stands for its commands, and describes its state.
type fakeCloud struct {
	t         *testing.T
	hook, dir string
}

// newFakeCloud returns a provider with unassigned addresses, by the names of their resources.
func newFakeCloud(t *testing.T, hook string, addrs map[string]string) *fakeCloud {
	c := &fakeCloud{t: t, hook: hook, dir: t.TempDir()}
	for _, name := range []string{"aws", "gcloud", "hcloud", "cloud-init", "hostname", "cat", "ip", "sleep"} {
		if err := os.Symlink(filepath.Join(harness.RepoRoot, "cluster-test/packaging/testdata/fakecloud.sh"), filepath.Join(c.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, addr := range addrs {
		harness.WriteTree(t, c.dir, map[string]string{"state/" + name: addr + "\n"})
	}
	return c
}

// run runs the hook on a machine. It must fail with wantError in its output, or succeed if that is empty.
func (c *fakeCloud) run(machine, event, addr, wantError string, env ...string) {
	c.t.Helper()
	cmd := exec.Command(filepath.Join(harness.RepoRoot, "examples", "cloud", c.hook), event, addr, "lo")
	cmd.Env = append(env, "PATH="+c.dir+":/usr/bin:/bin", "TMPDIR="+c.dir, "MACHINE="+machine)
	out, err := cmd.CombinedOutput()
	if (err != nil) != (wantError != "") || !strings.Contains(string(out), wantError) {
		c.t.Errorf("%s %s %s on %s: %v: %s; want the error %q", c.hook, event, addr, machine, err, out, wantError)
	}
}

// checkTargets checks the machine of each resource, in the order of their names. "-" stands for none.
func (c *fakeCloud) checkTargets(want string) {
	c.t.Helper()
	var targets []string
	files, _ := filepath.Glob(filepath.Join(c.dir, "state", "[a-z]*")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			c.t.Fatal(err)
		}
		targets = append(targets, strings.Fields(string(text) + " -")[1])
	}
	if got := strings.Join(targets, " "); got != want {
		c.t.Errorf("%s: the addresses point at %q, want %q", c.hook, got, want)
	}
}

// The example hooks move only their address, and only if it is elsewhere. They fail if the provider's command does.
func TestCloudHookExamples(t *testing.T) {
	t.Parallel()
	const first, second = "203.0.113.1", "203.0.113.10"
	for _, hook := range []string{"aws.sh", "google-cloud.sh", "hetzner.sh"} {
		c := newFakeCloud(t, hook, map[string]string{"a": first, "weir": second})
		c.run("lb1", "release", first, "")
		c.run("lb1", "take", first, "denied", "DENY=move")
		c.run("lb1", "take", "203.0.113.99", "203.0.113.99")
		c.checkTargets("- -")

		var hooks sync.WaitGroup
		for _, addr := range []string{first, second} {
			hooks.Go(func() { c.run("lb11", "take", addr, "") })
		}
		hooks.Wait()
		c.checkTargets("lb11 lb11")

		c.run("lb1", "take", first, "")
		c.run("lb1", "take", first, "", "DENY=move")
		c.run("lb1", "take", first, "denied", "DENY=query")
		c.checkTargets("lb1 lb11")
		c.run("lb11", "take", first, "")
		c.checkTargets("lb11 lb11")
	}
}

func TestCloudHookReplacesNoElasticIP(t *testing.T) {
	t.Parallel()
	c := newFakeCloud(t, "aws.sh", map[string]string{"a": "203.0.113.1", "b": "203.0.113.2", "c": "203.0.113.3"})
	c.run("lb1", "take", "203.0.113.1", "")
	c.run("lb1", "take", "203.0.113.2", "")
	c.run("lb2", "take", "203.0.113.3", "")
	c.run("lb1", "take", "203.0.113.3", "add a secondary private address")
	c.checkTargets("lb1 lb1 lb2")
}

func TestCloudHooksFindIPv6Ranges(t *testing.T) {
	t.Parallel()
	c := newFakeCloud(t, "hetzner.sh", map[string]string{"a": "2001:db8:1::/64", "b": "2001:db8:1:2::/64"})
	c.run("lb1", "take", "2001:db8:1:2:3:4:5:6", "")
	c.run("lb2", "take", "2001:db8:1::1", "")
	c.checkTargets("lb2 lb1")

	const shared = "2001:db8:0:1:8000:0:0:0/96"
	c = newFakeCloud(t, "google-cloud.sh", map[string]string{"other": "2001:db8:0:1:8000:1:0:0/96", "tcp": shared, "udp": shared})
	c.run("lb1", "take", "2001:db8:0:1:8000::", "")
	c.checkTargets("- lb1 lb1")
}
