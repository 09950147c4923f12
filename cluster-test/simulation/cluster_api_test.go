package simulation

import (
	"bufio"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// decodeAPIResponse is like requestAPI, and decodes the response unless into is nil.
func decodeAPIResponse(c *nodetest.Cluster, n *nodetest.Node, method, path, body string, into any) (status int) {
	c.T.Helper()
	status, text := requestAPI(c, n, method, path, body)
	if into != nil {
		if err := json.Unmarshal([]byte(text), into); err != nil {
			c.T.Fatalf("%s %s: %d %s: %v", method, path, status, text, err)
		}
	}
	return status
}

// subscribeEvents opens a node's event stream. The returned function waits for the given events, in any order.
func subscribeEvents(c *nodetest.Cluster, n *nodetest.Node) func(want ...string) {
	c.T.Helper()
	response := sendAPIRequest(c, n, "GET", "weir/2/events", "")
	c.T.Cleanup(func() { response.Body.Close() })
	lines := bufio.NewScanner(response.Body)
	return func(want ...string) {
		c.T.Helper()
		for len(want) > 0 && lines.Scan() {
			want = slices.DeleteFunc(want, func(w string) bool { return strings.Contains(lines.Text(), w) })
		}
		if len(want) > 0 {
			c.T.Fatalf("no events with %q: %v", want, lines.Err())
		}
	}
}

// Any node reports on all nodes, on each node's view of the servers and on the change history, and can undo a change.
func TestClusterAPI(t *testing.T) {
	testtier.Slow(t)
	testtier.Race(t)
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		two := c.AddBackend("two").Addr
		c.Start("upstream app { zone app 64k; server " + c.AddBackend("one").Addr + "; server 127.0.0.1:1 down; }" + proxyWithAPI)
		var list []struct {
			Name, State, Role string
			Self              bool
			Info              struct {
				Version    string
				Term       uint64
				ConfigHash string `json:"config_hash"`
			}
		}
		awaitCondition(c, "all nodes report their details", func() bool {
			decodeAPIResponse(c, c.Nodes[1], "GET", "weir/2/nodes?info=true", "", &list)
			hasDetails := func(i int) bool { return list[i].Info.Version != "" && list[i].Info.Term > 0 && list[i].State == "up" }
			return len(list) == 3 && hasDetails(0) && hasDetails(2)
		})
		if !list[1].Self || list[0].Self || list[0].Info.ConfigHash != list[2].Info.ConfigHash || list[0].Info.ConfigHash == "" {
			c.T.Errorf("%+v", list)
		}

		events := subscribeEvents(c, c.Nodes[1])
		events(`event: stats`)
		const addPath = "9/http/upstreams/app/servers/?reason=more+of+them"
		if status := decodeAPIResponse(c, c.Nodes[0], "POST", addPath, `{"server":"`+two+`"}`, nil); status != 201 {
			c.T.Fatalf("adding: %d", status)
		}
		events(`event: server`, `"server":"`+two+`"`, `event: change`, `"reason":"more of them"`, `event: stats`, `"node":"n1"`, `"node":"n3"`)
		var changes []servers.ServerChangeRecord
		for _, n := range c.Nodes {
			awaitCondition(c, "every node lists the change", func() bool {
				decodeAPIResponse(c, n, "GET", "weir/2/changes", "", &changes)
				return len(changes) == 1
			})
			change := changes[0]
			if change.Action != "add" || change.Server != two || change.Before != nil || change.After.Server != two ||
				!change.CanUndo || change.Reason != "more of them" || change.Node != "n1" || change.Protocol != "http" {
				c.T.Errorf("%+v", change)
			}
		}
		var upstreams []struct {
			Name    string
			Servers []struct {
				Server, State string
				Views         []struct{ Node, State string }
			}
		}
		awaitCondition(c, "each node reports its health view", func() bool {
			decodeAPIResponse(c, c.Nodes[2], "GET", "weir/2/server-states?upstream=app", "", &upstreams)
			return len(upstreams[0].Servers[1].Views) == 3
		})
		u := upstreams[0]
		if len(u.Servers) != 3 || u.Servers[0].State != "up" || u.Servers[1].State != "down" ||
			u.Servers[1].Views[2].Node != "n3" || u.Servers[1].Views[2].State != "down" {
			c.T.Errorf("%+v", u)
		}

		var result admin.Result
		path := fmt.Sprintf("weir/2/changes/%d/undo", changes[0].Index)
		status := decodeAPIResponse(c, c.Nodes[1], "POST", path, "", &result)
		decodeAPIResponse(c, c.Nodes[1], "GET", "weir/2/changes", "", &changes)
		undone := changes[0]
		if status != 200 || undone.Index != result.Index || undone.Action != "undo" || undone.After != nil || undone.Server != two {
			c.T.Errorf("%d: %+v", status, undone)
		}
		if status := decodeAPIResponse(c, c.Nodes[2], "POST", path, "", nil); status != 409 {
			c.T.Errorf("second undo: got status %d", status)
		}

		var served struct{ Build string }
		if status := decodeAPIResponse(c, c.Nodes[1], "GET", "weir/2/nodes/n3/9/nginx?fields=build", "", &served); status != 200 || served.Build == "" {
			c.T.Errorf("forwarded request: %d, %+v", status, served)
		}
		for _, path := range []string{"", "config/drift", "key-rings", "certificates"} {
			if status := decodeAPIResponse(c, c.Nodes[2], "GET", "weir/2/"+path, "", new(any)); status != 200 {
				c.T.Errorf("%q: %d", path, status)
			}
		}
		for path, want := range map[string]int{"n2/9/http/upstreams/app": 200, "n3/9/nothing": 404, "n4/9/nginx": 404} {
			if status := decodeAPIResponse(c, c.Nodes[1], "GET", "weir/2/nodes/"+path, "", nil); status != want {
				c.T.Errorf("%s: %d, not %d", path, status, want)
			}
		}
		c.Nodes[0].Stop()
		events(`event: node`, `"state":"left"`)
		awaitCondition(c, "the stopped node is reported", func() bool {
			decodeAPIResponse(c, c.Nodes[1], "GET", "weir/2/nodes?info=true", "", &list)
			return list[0].State == "left"
		})

		added := c.AddNode()
		added.Start()
		awaitCondition(c, "a new node to list the changes", func() bool { return len(changeHistory(c, added)) == 2 })
	})
}
