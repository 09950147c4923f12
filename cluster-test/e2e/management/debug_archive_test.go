package management

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/debugtest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/capability"
)

// awaitMembership waits until server has applied the entry that admits caller. A voter may not have one yet.
func awaitMembership(c *harness.Cluster, caller, server *harness.Node) {
	c.Await(server.Name+" to know "+caller.Name+" as a member", func() error {
		members, err := caller.Client().Members(c.T.Context())
		if err != nil {
			return err
		}
		status, err := server.Client().Status(c.T.Context())
		if err != nil {
			return err
		}
		for _, m := range members {
			if m.Name == caller.Name && m.Capabilities.Has(capability.Member) && status.Applied >= m.Applied {
				return nil
			}
		}
		return fmt.Errorf("it has applied %d, and the members are %+v", status.Applied, members)
	})
}

// TestDebugArchiveInMixedCluster runs the command of the guide on real processes, with an error log that cannot be read back.
func TestDebugArchiveInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	mixed := harness.NewMixedCluster(c)
	c.Configure(`server { listen LISTEN; error_log stderr; location / { return 200; }
		location /cart { proxy_pass http://127.0.0.1:9/$cookie_id/$http_authorization; } }`)
	mixed.StartWith(c.Nodes[2], mixed.OldBinary)
	c.Nodes[0].Start()
	c.Nodes[1].Start()
	c.AwaitFormed()
	awaitMembership(c, c.Nodes[0], c.Nodes[1])
	user := apiUser{t: t}.at(c.Nodes[1], "").with("Cookie", "id=planted", "Authorization", "planted", "Referer", "planted", "Host", "planted")
	user.expect(http.MethodGet+" /cart?k=planted", "^502")

	file := c.Nodes[0].Path("report.tar.gz")
	command := strings.TrimPrefix(harness.CodeBlocks(t, "docs/guides/reporting-bugs.md", "")[0].Text, "sudo weir ")
	args := strings.Fields(strings.Replace(command, "report.tar.gz", file, 1) + " --cpu-profile 100ms")
	if output := c.Nodes[0].CLI(args...); !strings.Contains(output, "nodes: n1, n2, n3\n") {
		t.Error(output)
	}
	files := debugtest.ReadArchive(t, file)
	for name, want := range map[string]string{"nodes/n2/error.log": "(111: Connection refused)", "nodes/n2/cpu.pprof": "nanoseconds"} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q: %q", name, want, files[name])
		}
	}
	for name, text := range files {
		if strings.Contains(text, "planted") {
			t.Errorf("%s has a secret: %q", name, text)
		}
	}

	if output := c.Nodes[2].CLI(args...); !strings.Contains(output, "nodes: n1, n2, n3\n") {
		t.Error(output)
	}
	if status := debugtest.ReadArchive(t, file)["cluster/status.json"]; !strings.Contains(status, `"node": "n3"`) {
		t.Errorf("the status of the last release: %s", status)
	}
}
