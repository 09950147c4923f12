package node

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/servers"
)

// callAPI sends a request to a node's API and decodes the response.
func (s *testCluster) callAPI(t *testing.T, i int, method, path, body string, into any) (status int) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://%s%d:8090/api/%s", s.net, i, path), strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	if into != nil {
		if err := json.Unmarshal(text, into); err != nil {
			t.Fatalf("%s %s: %s %s: %v", method, path, response.Status, text, err)
		}
	}
	return response.StatusCode
}

// subscribeEvents opens a node's event stream. The returned function waits for the given events, in any order.
func (s *testCluster) subscribeEvents(t *testing.T, i int) func(want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*testTimeout)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprintf("http://%s%d:8090/api/weir/1/events", s.net, i), nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	lines := bufio.NewScanner(response.Body)
	return func(want ...string) {
		t.Helper()
		for len(want) > 0 && lines.Scan() {
			want = slices.DeleteFunc(want, func(w string) bool { return strings.Contains(lines.Text(), w) })
		}
		if len(want) > 0 {
			t.Fatalf("no events with %q: %v", want, lines.Err())
		}
	}
}

// Any node reports on all nodes, on each node's view of the servers and on the change history, and can undo a change.
func TestClusterAPI(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newTestCluster(t)
	one := startBackend(t, "one")
	two := startBackend(t, "two")
	var nodes []*testNode
	for i := range 3 {
		http := fmt.Sprintf("upstream app { zone app 64k; server %s; server 127.0.0.1:1 down; } "+
			"server { listen %s%d:8090; location /api/ { api write=on; } }", one, s.net, i+1)
		nodes = append(nodes, s.startNode(t, i+1, s.conf(i+1, 3, http)))
	}
	var list []struct {
		Name, State, Role string
		Self              bool
		Version           string
		Term              uint64
		ConfigHash        string `json:"configuration"`
	}
	eventually(t, "all nodes report their details", func() bool {
		s.callAPI(t, 2, "GET", "weir/1/nodes", "", &list)
		return len(list) == 3 && list[0].Version != "" && list[2].Version != "" && list[0].State == "up" && list[2].State == "up" && list[0].Term > 0
	})
	if !list[1].Self || list[0].Self || list[0].ConfigHash != list[2].ConfigHash || list[0].ConfigHash == "" {
		t.Errorf("%+v", list)
	}

	events := s.subscribeEvents(t, 2)
	events(`event: figures`)
	if status := s.callAPI(t, 1, "POST", "9/http/upstreams/app/servers/?reason=more+of+them", `{"server":"`+two+`"}`, nil); status != 201 {
		t.Fatalf("adding: %d", status)
	}
	events(`event: server`, `"server":"`+two+`"`, `event: change`, `"reason":"more of them"`, `event: figures`, `"node":"n1"`, `"node":"n3"`)
	var changes []servers.ServerChangeRecord
	for i := range nodes {
		eventually(t, "every node lists the change", func() bool {
			s.callAPI(t, i+1, "GET", "weir/1/changes", "", &changes)
			return len(changes) == 1
		})
		c := changes[0]
		if c.Action != "add" || c.Server != two || c.Before != nil || c.After.Server != two ||
			!c.CanUndo || c.Reason != "more of them" || c.Node != "n1" || c.Protocol != "http" {
			t.Errorf("%+v", c)
		}
	}
	var upstreams []struct {
		Name    string
		Servers []struct {
			Server, State string
			Views         []struct{ Node, State string }
		}
	}
	eventually(t, "each node reports its health view", func() bool {
		s.callAPI(t, 3, "GET", "weir/1/upstreams?name=app", "", &upstreams)
		return len(upstreams[0].Servers[1].Views) == 3
	})
	u := upstreams[0]
	if len(u.Servers) != 3 || u.Servers[0].State != "up" || u.Servers[1].State != "down" ||
		u.Servers[1].Views[2].Node != "n3" || u.Servers[1].Views[2].State != "down" {
		t.Errorf("%+v", u)
	}

	var undone servers.ServerChangeRecord
	path := fmt.Sprintf("weir/1/changes/%d/undo", changes[0].Index)
	if status := s.callAPI(t, 2, "POST", path, "", &undone); status != 200 || undone.Action != "undo" || undone.After != nil || undone.Server != two {
		t.Errorf("%d: %+v", status, undone)
	}
	if status := s.callAPI(t, 3, "POST", path, "", nil); status != 409 {
		t.Errorf("second undo: got status %d", status)
	}

	var served struct{ Build string }
	if status := s.callAPI(t, 2, "GET", "weir/1/nodes/n3/9/nginx?fields=build", "", &served); status != 200 || served.Build == "" {
		t.Errorf("forwarded request: %d, %+v", status, served)
	}
	for _, path := range []string{"", "configuration", "keys", "certificates"} {
		if status := s.callAPI(t, 3, "GET", "weir/1/"+path, "", &[]any{}); status != 200 {
			t.Errorf("%q: %d", path, status)
		}
	}
	for path, want := range map[string]int{"n2/9/http/upstreams/app": 200, "n3/9/nothing": 404, "n4/9/nginx": 404} {
		if status := s.callAPI(t, 2, "GET", "weir/1/nodes/"+path, "", nil); status != want {
			t.Errorf("%s: %d, not %d", path, status, want)
		}
	}
	eventually(t, "both other nodes would send the changes to a new node", func() bool {
		complete := 0
		for _, id := range nodes[0].cluster.OtherAliveNodes() {
			answer, err := nodes[0].cluster.Call(t.Context(), id, "past", nil)
			var list []state.HistoryEntry
			if err == nil && cluster.DecodeResponse(answer, &list) == nil && len(list) == 2 {
				complete++
			}
		}
		return complete == 2
	})
	nodes[0].stop(t)
	events(`event: node`, `"state":"left"`)
	eventually(t, "the stopped node is reported", func() bool {
		s.callAPI(t, 2, "GET", "weir/1/nodes", "", &list)
		return list[0].State == "left"
	})
}
