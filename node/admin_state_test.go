package node

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// standaloneConf returns the configuration of a node without a cluster. It serves upstream app, and the API below /api.
func (s *testCluster) standaloneConf(i int, http, rest string) string {
	return fmt.Sprintf(`data %[1]s/data%[3]d; pid %[1]s/pid%[3]d; error_log stderr notice; events {} %[5]s
		http { access_log off; %[4]s server { listen %[2]s%[3]d:8080; location / { proxy_pass http://app; } location /api { api write=on; } } }`,
		s.dir, s.net, i, http, rest)
}

// api sends a request to the API of a node and returns the status and body of the response.
func (l *testNode) api(t *testing.T, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, l.url+"api/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	response, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, strings.TrimSpace(string(text))
}

// states returns the sorted addresses of an upstream with their states, without the test network's prefix.
func (s *testCluster) states(t *testing.T, i int, name string) string {
	t.Helper()
	u, err := s.client(i).Upstream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, server := range u.Servers {
		for _, p := range server.Peers {
			list = append(list, strings.TrimPrefix(p.Addr, s.net)+"="+p.State)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func (s *testCluster) awaitStates(t *testing.T, i int, name, want string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s on node %d: %s", name, i, want), func() bool { return s.states(t, i, name) == want })
}

func (s *testCluster) setState(t *testing.T, i int, name, server, state string) admin.Result {
	t.Helper()
	o, err := s.client(i).EditServer(t.Context(), name, server, servers.ServerEdit{AdminState: &state})
	if err != nil {
		t.Fatalf("%s %s %s: %v", state, name, server, err)
	}
	return o
}

// serveSRV publishes the service web of service.consul with one record, on port 9000, for each target.
func serveSRV(ns *dnstest.Server, targets map[string][]string) {
	var response dnstest.Response
	for target, addrs := range targets {
		ns.SetHost(target, 1, addrs...)
		response.Records = append(response.Records, "_web._tcp.service.consul. 1 IN SRV 1 1 9000 "+target+".")
	}
	ns.On("_web._tcp.service.consul", "SRV", response)
}

func TestAddressState(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	ns := dnstest.Start(t)
	one := s.net + "11"
	two := s.net + "12"
	ns.SetHost("app.example", 1, one, "2001:db8::1")
	serveSRV(ns, map[string][]string{"a.example": {one}, "b.example": {two}})
	resolver := "resolver " + ns.Addr + " valid=1s;"
	srv := "server service.consul service=web resolve;"
	conf := s.standaloneConf(1, resolver+"upstream app { zone app 64k; "+srv+` } upstream hosts { zone hosts 64k; server app.example:9000 resolve; }
		upstream routed { zone routed 64k; server app.example:9000 resolve route=r; }`, "stream { "+resolver+" upstream app { zone tcp 64k; "+srv+" } }")
	n := s.startNode(t, 1, conf)
	c := s.client(1)
	for _, name := range []string{"app", "stream/app", "hosts", "routed"} {
		other := "12:9000=up"
		if name == "hosts" || name == "routed" {
			other = "[2001:db8::1]:9000=up"
		}
		s.awaitStates(t, 1, name, "11:9000=up "+other)
		down := s.setState(t, 1, name, one+":9000", "down")
		s.awaitStates(t, 1, name, "11:9000=down "+other)
		if _, err := c.Undo(t.Context(), strconv.FormatUint(down.Index, 10)); err != nil {
			t.Fatal(err)
		}
		s.awaitStates(t, 1, name, "11:9000=up "+other)
		changes, err := c.RecentChanges(t.Context())
		if err != nil || changes[0].Action != "undo" || changes[0].Server != one+":9000" || changes[0].After == nil ||
			changes[1].Action != "edit" || changes[1].Server != one+":9000" || changes[1].After.AdminState != "down" {
			t.Errorf("%s: history %+v, %v", name, changes, err)
		}
		for _, state := range []string{"down", "up"} {
			_, err := c.EditServer(t.Context(), name, "192.0.2.13:9000", servers.ServerEdit{AdminState: &state})
			if !strings.HasPrefix(failureText(err), "UpstreamServerNotFound") || !strings.Contains(failureText(err), one) {
				t.Errorf("%s: %s of an unknown address: %v", name, state, err)
			}
		}
	}
	s.setState(t, 1, "hosts", "[2001:DB8:0::1]:9000", "drain")
	s.awaitStates(t, 1, "hosts", "11:9000=up [2001:db8::1]:9000=draining")
	_, err := c.RemoveServer(t.Context(), "app", one+":9000")
	if !strings.Contains(failureText(err), "can only be set to up, drain or down; for other changes, use its server name service.consul") {
		t.Errorf("removing an address: %v", err)
	}

	// The state stays with the address when its target is renamed, gains an address, or leaves DNS for a while.
	s.setState(t, 1, "app", one+":9000", "down")
	serveSRV(ns, map[string][]string{"c.example": {one, s.net + "13"}, "a.example": {two}})
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=up 13:9000=up")
	serveSRV(ns, map[string][]string{"a.example": {two}})
	s.awaitStates(t, 1, "app", "12:9000=up")
	n.stop(t)
	serveSRV(ns, map[string][]string{"a.example": {one}, "b.example": {two}})
	s.startNode(t, 1, conf)
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=up")

	// The whole line: an address that is up as an exception does not outlast the next "down".
	if o := s.setState(t, 1, "app", "service.consul", "drain"); !strings.Contains(o.Note, one+":9000 keeps its own admin state \"down\"") {
		t.Errorf("note: %q", o.Note)
	}
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=draining")
	s.setState(t, 1, "app", two+":9000", "up")
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=up")
	s.setState(t, 1, "app", "service.consul", "down")
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=down")
	if _, err := c.ResetOverrides(t.Context(), "app", "service.consul"); err != nil {
		t.Fatal(err)
	}
	s.awaitStates(t, 1, "app", "11:9000=up 12:9000=up")
}

// TestAdminStateAfterRouteChange covers a route set at runtime, which gives a configured line another ID in the
// balancer.
func TestAdminStateAfterRouteChange(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	ns := dnstest.Start(t)
	ns.SetHost("app.example", 60, s.net+"12")
	s.startNode(t, 1, s.standaloneConf(1, "resolver "+ns.Addr+"; upstream app { zone app 64k; server "+s.net+"11:9000; server app.example:9000 resolve; }", ""))
	s.awaitStates(t, 1, "app", "11:9000=up 12:9000=up")
	s.setState(t, 1, "app", s.net+"11:9000", "drain")
	for route, server := range map[string]string{"a": s.net + "11:9000", "b": "app.example:9000"} {
		if _, err := s.client(1).EditServer(t.Context(), "app", server, servers.ServerEdit{Parameters: servers.Parameters{Route: &route}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := s.states(t, 1, "app"); got != "11:9000=draining 12:9000=up" {
		t.Fatalf("after the change of routes: %s", got)
	}
	s.setState(t, 1, "app", s.net+"11:9000", "down")
	s.setState(t, 1, "app", s.net+"12:9000", "down")
	s.awaitStates(t, 1, "app", "11:9000=down 12:9000=down")
}

// All nodes stop sending requests to the address, including one that joins later.
func TestAddressStateInCluster(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	ns := dnstest.Start(t)
	s.startBackends(t, "one", "two")
	serveSRV(ns, map[string][]string{"a.example": {s.net + "11"}, "b.example": {s.net + "12"}})
	conf := "resolver " + ns.Addr + " valid=1s; upstream app { zone app 64k; server service.consul service=web resolve; }"
	nodes := s.startThreeNodes(t, conf)
	s.awaitStates(t, 2, "app", "11:9000=up 12:9000=up")
	s.setState(t, 2, "app", s.net+"11:9000", "down")
	nodes[4] = s.startNode(t, 4, s.conf(4, 3, conf))
	for i, n := range nodes {
		s.awaitStates(t, i, "app", "11:9000=down 12:9000=up")
		if got := n.get(t) + ", " + n.get(t); got != "200 OK two, 200 OK two" {
			t.Errorf("node %d: %s", i, got)
		}
	}
}

func TestAdminStateThroughAPI(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	ns := dnstest.Start(t)
	serveSRV(ns, map[string][]string{"a.example": {s.net + "11"}, "b.example": {s.net + "12"}})
	n := s.startNode(t, 1, s.standaloneConf(1,
		"resolver "+ns.Addr+"; upstream app { zone app 64k; server service.consul service=web resolve; server "+s.net+"13:9000; }", ""))
	s.awaitStates(t, 1, "app", "11:9000=up 12:9000=up 13:9000=up")
	const servers = "9/http/upstreams/app/servers/"
	read := func(server string) (path string, object map[string]any) {
		t.Helper()
		_, text := n.api(t, "GET", servers, "")
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		var list []map[string]any
		if err := d.Decode(&list); err != nil {
			t.Fatal(err, text)
		}
		object = list[slices.IndexFunc(list, func(o map[string]any) bool { return o["server"] == server })]
		return servers + fmt.Sprint(object["id"]), object
	}
	// patch sends the whole object back with changes, as the NGINX dashboard does.
	patch := func(server string, changes map[string]any, status int, want string) {
		t.Helper()
		path, object := read(server)
		delete(object, "id")
		maps.Copy(object, changes)
		body, _ := json.Marshal(object)
		if got, text := n.api(t, "PATCH", path, string(body)); got != status || s.states(t, 1, "app") != want {
			t.Fatalf("PATCH %s: %d %s; states %s", body, got, text, s.states(t, 1, "app"))
		}
	}
	address := s.net + "11:9000"
	fixed := s.net + "13:9000"
	patch(address, map[string]any{"down": true}, 200, "11:9000=down 12:9000=up 13:9000=up")
	if _, o := read(address); o["down"] != true {
		t.Errorf("after down: %v", o)
	}
	patch(address, map[string]any{"down": false, "drain": true}, 200, "11:9000=draining 12:9000=up 13:9000=up")
	patch(address, map[string]any{"weight": 7}, 400, "11:9000=draining 12:9000=up 13:9000=up")
	patch(address, map[string]any{"drain": false}, 200, "11:9000=up 12:9000=up 13:9000=up")
	path, _ := read(address)
	if status, text := n.api(t, "DELETE", path, ""); status != 400 || !strings.Contains(text, "UpstreamServerImmutable") {
		t.Errorf("DELETE of an address: %d %s", status, text)
	}

	// The API shows and changes a state that the CLI has set.
	s.setState(t, 1, "app", fixed, "down")
	patch(fixed, map[string]any{"weight": 2}, 200, "11:9000=up 12:9000=up 13:9000=down")
	patch(fixed, map[string]any{"down": false}, 200, "11:9000=up 12:9000=up 13:9000=up")
	s.setState(t, 1, "app", fixed, "up")
	patch(fixed, map[string]any{"down": true}, 200, "11:9000=up 12:9000=up 13:9000=down")
	patch("service.consul", map[string]any{"drain": true}, 200, "11:9000=draining 12:9000=draining 13:9000=down")
}

// The process is the only worker, so the API resets no other ID.
func TestResetUnknownWorker(t *testing.T) {
	t.Parallel()
	s := newAdminTestCluster(t)
	n := s.startNode(t, 1, s.standaloneConf(1, "upstream app { server 127.0.0.1:1; }", ""))
	for id, want := range map[string]int{"0": 204, "7": 404, "x": 404} {
		if got, body := n.api(t, "DELETE", "9/workers/"+id, ""); got != want {
			t.Errorf("DELETE /workers/%s: got %d %s, want %d", id, got, body, want)
		}
	}
}
