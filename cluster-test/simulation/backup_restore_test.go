package simulation

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// backedUpHTTP has each kind of runtime state.
const backedUpHTTP = `keyval_zone zone=shared:64k timeout=1h sync; keyval_zone zone=local:64k state=local.json;
	upstream app { zone app 64k; server 127.0.0.1:1; server 127.0.0.1:2; server 127.0.0.1:3; }
	upstream stored { zone stored 64k; state stored; }` + proxyWithAPI

// backedUpState describes the servers and the shared key-value zone.
func backedUpState(c *nodetest.Cluster, n *nodetest.Node) string {
	c.T.Helper()
	client := n.Client()
	client.LinearizableReads = true
	list, err := client.Upstreams(c.T.Context())
	c.Must(err)
	var text strings.Builder
	for _, u := range list {
		for _, server := range u.Servers {
			fmt.Fprintln(&text, u.Name, server.Server, server.Args(), server.AdminState, server.Peers[0].State)
		}
	}
	return text.String() + n.Get("/api/9/http/keyvals/shared")
}

func expectBackedUpState(c *nodetest.Cluster, n *nodetest.Node, want string) {
	c.T.Helper()
	if got := backedUpState(c, n); got != want {
		c.T.Errorf("%s has\n%s\nwant\n%s", n, got, want)
	}
}

// changeHistory describes the changes of servers, except restores.
func changeHistory(c *nodetest.Cluster, n *nodetest.Node) (list []string) {
	c.T.Helper()
	changes, err := n.Client().RecentChanges(c.T.Context())
	c.Must(err)
	for _, change := range changes {
		if change.Action != "restore" {
			list = append(list, fmt.Sprint(change.Time, change.Actor, change.Action, change.Upstream, change.Server, change.Reason))
		}
	}
	return list
}

func writeKeyvalsThroughAPI(c *nodetest.Cluster, n *nodetest.Node, method, zone, body string) {
	c.T.Helper()
	if status, text := requestAPI(c, n, method, "9/http/keyvals/"+zone, body); status/100 != 2 {
		c.T.Fatal(status, text)
	}
}

// startNodeToBackUp starts a standalone node with backedUpHTTP and more, and changes its runtime state.
func startNodeToBackUp(c *nodetest.Cluster, more string) *nodetest.Node {
	n := c.AddNode()
	n.HTTP = backedUpHTTP + more
	n.WriteFile("stored", "server 127.0.0.1:7;\n")
	n.WriteFile("weir.conf", regexp.MustCompile(`cluster \{.*\}`).ReplaceAllString(n.Conf(), "data data;"))
	n.Launch()
	n.AwaitStartup()
	addAppServer(c, n, "127.0.0.1:6")
	addAppServer(c, n, "127.0.0.1:5")
	n.MustRun("upstream", "set", "app", "127.0.0.1:1", "weight=3", "--reason", "test")
	n.MustRun("upstream", "remove", "app", "127.0.0.1:2")
	setAdminState(c, n, "app", "127.0.0.1:3", "down")
	writeKeyvalsThroughAPI(c, n, "POST", "shared", `{"a":"1"}`)
	writeKeyvalsThroughAPI(c, n, "POST", "local", `{"b":"2"}`)
	return n
}

func TestRestoreRollsBackStandaloneNode(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startNodeToBackUp(c, "")
		ctx := c.T.Context()
		want := backedUpState(c, n)
		file, err := n.Client().Backup(ctx, false)
		c.Must(err)

		n.MustRun("upstream", "remove", "app", "127.0.0.1:6")
		addAppServer(c, n, "127.0.0.1:8")
		setAdminState(c, n, "app", "127.0.0.1:3", "up")
		writeKeyvalsThroughAPI(c, n, "PATCH", "shared", `{"a":"changed"}`)
		writeKeyvalsThroughAPI(c, n, "POST", "local", `{"c":"3"}`)
		changed := backedUpState(c, n)
		if _, err := n.Client().Restore(ctx, file[:len(file)/2], false); !strings.Contains(adminErrorText(err), "truncated") {
			c.T.Errorf("a truncated backup: %v", err)
		}
		expectBackedUpState(c, n, changed)

		result, err := n.Client().Restore(ctx, file, false)
		c.Must(err)
		expectBackedUpState(c, n, want)
		if got := n.Get("/api/9/http/keyvals/local"); got != `{"b":"2"}` {
			c.T.Errorf("the zone without sync has %s", got)
		}

		previous, err := os.ReadFile(result.Previous)
		c.Must(err)
		_, err = n.Client().Restore(ctx, previous, false)
		c.Must(err)
		expectBackedUpState(c, n, changed)
	})
}

func TestRestoreOfStandaloneNodeIntoCluster(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		nodes := c.Nodes
		ctx := c.T.Context()
		shop := "upstream shop { server " + c.AddBackend("a").Addr + "; server " + c.AddBackend("b").Addr + "; sticky cookie srv; }" +
			"server { listen 81; location / { proxy_pass http://shop; } }"
		source := startNodeToBackUp(c, shop)
		awaitStickyKey(c)
		user := c.NewUser()
		backend := user.Get(source.Addr.String()+":81", "/login")
		cookie := user.Cookies["srv"]
		want := backedUpState(c, source)
		history := changeHistory(c, source)
		file, err := source.Client().Backup(ctx, false)
		c.Must(err)
		source.Stop()

		for _, n := range nodes {
			n.HTTP = source.HTTP
			n.Start()
		}
		c.AwaitFormed()
		restorer := nodes[1]
		for range 2 { // the second time changes nothing
			_, err := restorer.Client().Restore(ctx, file, false)
			c.Must(err)
		}
		for _, n := range nodes {
			expectBackedUpState(c, n, want)
			if got := changeHistory(c, n); !slices.Equal(got, history) {
				c.T.Errorf("%s has the history\n%q\nwant\n%q", n, got, history)
			}
			for range 2 { // round robin would choose each backend once
				user.Cookies["srv"] = cookie
				if got := user.Get(n.Addr.String()+":81", "/account"); got != backend {
					c.T.Errorf("%s lacks the sticky key: got %s, want %s", n, got, backend)
				}
			}
		}
		changes, err := nodes[0].Client().RecentChanges(ctx)
		c.Must(err)
		removal := slices.IndexFunc(changes, func(r servers.ServerChangeRecord) bool { return r.Action == "remove" })
		_, err = nodes[0].Client().Undo(ctx, fmt.Sprint(changes[removal].Index))
		c.Must(err)
		if got := peerStates(c, nodes[0], "app"); !strings.Contains(got, "127.0.0.1:2=up") {
			c.T.Errorf("after undoing a restored change: %s", got)
		}

		for _, n := range nodes {
			n.Stop()
		}
		restorer.Start()
		if got := restorer.Get("/api/9/http/keyvals/local"); got != `{"b":"2"}` {
			c.T.Errorf("the zone without sync after a restart: %s", got)
		}
		if _, err := restorer.Client().Backup(ctx, false); admin.CodeOf(err) != admin.NoQuorum {
			c.T.Errorf("a backup without a quorum: %v", err)
		}
		file, err = restorer.Client().Backup(ctx, true)
		if err != nil || !bytes.Contains(file, []byte(`"stale":true`)) || !bytes.Contains(file, []byte("127.0.0.1:6")) {
			c.T.Errorf("a forced backup without a quorum: %s, %v", file, err)
		}
	})
}
