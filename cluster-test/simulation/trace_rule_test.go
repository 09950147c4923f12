package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

func TestTraceRuleReachesAllNodesAndExpires(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		c.Start(`server { listen 80; return 200; }`)
		late := c.Follower()
		others := c.Others(late)
		late.Kill()
		if got := others[0].MustRun("trace", "start", "--path", "/api/", "--for", "1m"); !strings.Contains(got, late.Name+" not included") {
			c.T.Errorf("got %s", got)
		}
		others[1].Get("/api/at-once")
		late.Start()
		awaitCondition(c, "the restarted node to trace", func() bool {
			late.Get("/api/late")
			return strings.Contains(others[0].MustRun("requests", "--traced"), "/api/late")
		})
		time.Sleep(time.Minute)
		late.Get("/api/expired")
		awaitOutputMatch(c, late, "trace status", "no trace is running")
		if got := awaitOutputMatch(c, late, "requests --traced", "/api/at-once"); strings.Contains(got, "expired") {
			c.T.Errorf("got %s", got)
		}
	})
}

func TestTraceRuleFilters(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, `upstream app { server `+c.AddBackend("a").Addr+`; } upstream idle { server `+c.AddBackend("b").Addr+`; }
			server { listen 80; location / { rewrite ^ /internal break; proxy_pass http://app; } }`)
		for i, test := range []struct {
			command  string
			exitCode int
			isTraced bool
		}{
			{"start --host " + n.Addr.String() + " --path /page --client 0.0.0.0/0 --upstream app --status 2xx", 0, true},
			{"start --host other.test", 0, false},
			{"start --path /internal", 0, false},
			{"start --client 2001:db8::1", 0, false},
			{"start --upstream idle", 0, false},
			{"start --status 404", 0, false},
			{"start --slow 1m", 0, false},
			{"start", 0, true},
			{"stop", 0, false},
			{"start --upstream unknown", 1, false},
			{"start --for 0", 2, false},
			{"start --for 25h", 2, false},
			{"start --path /page?token=a", 2, false},
			{"start --host a.test:80", 2, false},
			{"start --client nobody", 2, false},
		} {
			exitCode, output := n.Run(strings.Fields("trace " + test.command)...)
			path := fmt.Sprint("/page/", i, "/")
			n.Get(path)
			time.Sleep(time.Second)
			if list := n.MustRun("requests", "--traced"); exitCode != test.exitCode || strings.Contains(list, path) != test.isTraced {
				c.T.Errorf("%+v: got exit code %d, %s%s", test, exitCode, output, list)
			}
		}
	})
}
