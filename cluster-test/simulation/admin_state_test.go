package simulation

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/feature/servers"
)

// addressPrefix starts the addresses of servers that get no requests.
const addressPrefix = "10.77.1."

// peerStates returns the sorted addresses of an upstream with their states, without addressPrefix.
func peerStates(c *nodetest.Cluster, n *nodetest.Node, upstream string) string {
	c.T.Helper()
	u, err := n.Client().Upstream(c.T.Context(), upstream)
	c.Must(err)
	var list []string
	for _, server := range u.Servers {
		for _, p := range server.Peers {
			list = append(list, strings.TrimPrefix(p.Addr, addressPrefix)+"="+p.State)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func awaitPeerStates(c *nodetest.Cluster, n *nodetest.Node, upstream, want string) {
	c.T.Helper()
	c.Await(upstream+" on "+n.Name, func() error {
		if got := peerStates(c, n, upstream); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

// publishWebService publishes the service web of service.consul with one record, on port 9000, for each target.
func publishWebService(c *nodetest.Cluster, targets map[string][]string) {
	c.ChangeDNS(func(view *dnstest.Server) {
		var response dnstest.Response
		for target, addrs := range targets {
			view.SetHost(target, 1, addrs...)
			response.Records = append(response.Records, "_web._tcp.service.consul. 1 IN SRV 1 1 9000 "+target+".")
		}
		view.On("_web._tcp.service.consul", "SRV", response)
	})
}

func TestAddressState(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		one := addressPrefix + "11"
		two := addressPrefix + "12"
		c.ChangeDNS(func(view *dnstest.Server) { view.SetHost("app.example", 1, one, "2001:db8::1") })
		publishWebService(c, map[string][]string{"a.example": {one}, "b.example": {two}})
		resolver := "resolver " + nodetest.NameServer + " valid=1s;"
		srv := "server service.consul service=web resolve;"
		n := c.AddNode()
		n.HTTP = resolver + "upstream app { zone app 64k; " + srv + ` }
			upstream hosts { zone hosts 64k; server app.example:9000 resolve; }
			upstream routed { zone routed 64k; server app.example:9000 resolve route=r; }`
		n.MainConf = "stream { " + resolver + " upstream app { zone tcp 64k; " + srv + " } }"
		n.Start()
		client := n.Client()
		for _, name := range []string{"app", "stream/app", "hosts", "routed"} {
			other := "12:9000=up"
			if name == "hosts" || name == "routed" {
				other = "[2001:db8::1]:9000=up"
			}
			awaitPeerStates(c, n, name, "11:9000=up "+other)
			down := setAdminState(c, n, name, one+":9000", "down")
			awaitPeerStates(c, n, name, "11:9000=down "+other)
			if _, err := client.Undo(c.T.Context(), strconv.FormatUint(down.Index, 10)); err != nil {
				c.T.Fatal(err)
			}
			awaitPeerStates(c, n, name, "11:9000=up "+other)
			changes, err := client.RecentChanges(c.T.Context())
			if err != nil || changes[0].Action != "undo" || changes[0].Server != one+":9000" || changes[0].After == nil ||
				changes[1].Action != "edit" || changes[1].Server != one+":9000" || changes[1].After.AdminState != "down" {
				c.T.Errorf("%s: history %+v, %v", name, changes, err)
			}
			for _, state := range []string{"down", "up"} {
				_, err := client.EditServer(c.T.Context(), name, "192.0.2.13:9000", servers.ServerEdit{AdminState: &state})
				if !strings.HasPrefix(adminErrorText(err), "UpstreamServerNotFound") || !strings.Contains(adminErrorText(err), one) {
					c.T.Errorf("%s: %s of an unknown address: %v", name, state, err)
				}
			}
		}
		setAdminState(c, n, "hosts", "[2001:DB8:0::1]:9000", "drain")
		awaitPeerStates(c, n, "hosts", "11:9000=up [2001:db8::1]:9000=draining")
		_, err := client.RemoveServer(c.T.Context(), "app", one+":9000")
		if !strings.Contains(adminErrorText(err), "can only be set to up, drain or down; for other changes, use its server name service.consul") {
			c.T.Errorf("removing an address: %v", err)
		}

		// The state stays with the address when its target is renamed, gains an address, or leaves DNS for a while.
		setAdminState(c, n, "app", one+":9000", "down")
		publishWebService(c, map[string][]string{"c.example": {one, addressPrefix + "13"}, "a.example": {two}})
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=up 13:9000=up")
		publishWebService(c, map[string][]string{"a.example": {two}})
		awaitPeerStates(c, n, "app", "12:9000=up")
		n.Stop()
		publishWebService(c, map[string][]string{"a.example": {one}, "b.example": {two}})
		n.Start()
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=up")

		// The whole line: an address that is up as an exception does not outlast the next "down".
		if o := setAdminState(c, n, "app", "service.consul", "drain"); !strings.Contains(o.Note, one+":9000 keeps its own admin state \"down\"") {
			c.T.Errorf("note: %q", o.Note)
		}
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=draining")
		setAdminState(c, n, "app", two+":9000", "up")
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=up")
		setAdminState(c, n, "app", "service.consul", "down")
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=down")
		if _, err := client.ResetOverrides(c.T.Context(), "app", "service.consul"); err != nil {
			c.T.Fatal(err)
		}
		awaitPeerStates(c, n, "app", "11:9000=up 12:9000=up")
	})
}

// TestAdminStateAfterRouteChange covers a route set at runtime, which gives a configured line another ID in the
// balancer.
func TestAdminStateAfterRouteChange(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		c.ChangeDNS(func(view *dnstest.Server) { view.SetHost("app.example", 60, addressPrefix+"12") })
		n := startAddedNode(c, "resolver "+nodetest.NameServer+";"+
			"upstream app { zone app 64k; server "+addressPrefix+"11:9000; server app.example:9000 resolve; }")
		awaitPeerStates(c, n, "app", "11:9000=up 12:9000=up")
		setAdminState(c, n, "app", addressPrefix+"11:9000", "drain")
		for route, server := range map[string]string{"a": addressPrefix + "11:9000", "b": "app.example:9000"} {
			edit := servers.ServerEdit{Parameters: servers.Parameters{Route: &route}}
			if _, err := n.Client().EditServer(c.T.Context(), "app", server, edit); err != nil {
				c.T.Fatal(err)
			}
		}
		if got := peerStates(c, n, "app"); got != "11:9000=draining 12:9000=up" {
			c.T.Fatalf("after the change of routes: %s", got)
		}
		setAdminState(c, n, "app", addressPrefix+"11:9000", "down")
		setAdminState(c, n, "app", addressPrefix+"12:9000", "down")
		awaitPeerStates(c, n, "app", "11:9000=down 12:9000=down")
	})
}

func TestAdminStateThroughAPI(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		publishWebService(c, map[string][]string{"a.example": {addressPrefix + "11"}, "b.example": {addressPrefix + "12"}})
		n := startAddedNode(c, "resolver "+nodetest.NameServer+";"+proxyWithAPI+
			"upstream app { zone app 64k; server service.consul service=web resolve; server "+addressPrefix+"13:9000; }")
		awaitPeerStates(c, n, "app", "11:9000=up 12:9000=up 13:9000=up")
		const servers = "9/http/upstreams/app/servers/"
		read := func(server string) (path string, object map[string]any) {
			c.T.Helper()
			_, text := requestAPI(c, n, "GET", servers, "")
			d := json.NewDecoder(strings.NewReader(text))
			d.UseNumber()
			var list []map[string]any
			if err := d.Decode(&list); err != nil {
				c.T.Fatal(err, text)
			}
			object = list[slices.IndexFunc(list, func(o map[string]any) bool { return o["server"] == server })]
			return servers + fmt.Sprint(object["id"]), object
		}
		// patch sends the whole object back with changes, as the NGINX dashboard does.
		patch := func(server string, changes map[string]any, status int, want string) {
			c.T.Helper()
			path, object := read(server)
			delete(object, "id")
			maps.Copy(object, changes)
			body, _ := json.Marshal(object)
			if got, text := requestAPI(c, n, "PATCH", path, string(body)); got != status || peerStates(c, n, "app") != want {
				c.T.Fatalf("PATCH %s: %d %s; states %s", body, got, text, peerStates(c, n, "app"))
			}
		}
		address := addressPrefix + "11:9000"
		fixed := addressPrefix + "13:9000"
		patch(address, map[string]any{"down": true}, 200, "11:9000=down 12:9000=up 13:9000=up")
		if _, o := read(address); o["down"] != true {
			c.T.Errorf("after down: %v", o)
		}
		patch(address, map[string]any{"down": false, "drain": true}, 200, "11:9000=draining 12:9000=up 13:9000=up")
		patch(address, map[string]any{"weight": 7}, 400, "11:9000=draining 12:9000=up 13:9000=up")
		patch(address, map[string]any{"drain": false}, 200, "11:9000=up 12:9000=up 13:9000=up")
		path, _ := read(address)
		if status, text := requestAPI(c, n, "DELETE", path, ""); status != 400 || !strings.Contains(text, "UpstreamServerImmutable") {
			c.T.Errorf("DELETE of an address: %d %s", status, text)
		}

		// The API shows and changes a state that the CLI has set.
		setAdminState(c, n, "app", fixed, "down")
		patch(fixed, map[string]any{"weight": 2}, 200, "11:9000=up 12:9000=up 13:9000=down")
		patch(fixed, map[string]any{"down": false}, 200, "11:9000=up 12:9000=up 13:9000=up")
		setAdminState(c, n, "app", fixed, "up")
		patch(fixed, map[string]any{"down": true}, 200, "11:9000=up 12:9000=up 13:9000=down")
		patch("service.consul", map[string]any{"drain": true}, 200, "11:9000=draining 12:9000=draining 13:9000=down")
	})
}

// All nodes stop sending requests to the address, including one that joins later.
func TestAddressStateInCluster(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		one := c.AddBackend("one")
		two := c.AddBackend("two")
		c.SetSRV("_web._tcp.service.consul", one, two)
		c.Start("resolver " + nodetest.NameServer + "; upstream app { zone app 64k; server service.consul service=web resolve; }" + proxyWithAPI)
		awaitPeerStates(c, c.Nodes[1], "app", one.Addr+"=up "+two.Addr+"=up")
		setAdminState(c, c.Nodes[1], "app", one.Addr, "down")
		c.AddNode().Start()
		for _, n := range c.Nodes {
			awaitPeerStates(c, n, "app", one.Addr+"=down "+two.Addr+"=up")
			c.Must(n.CheckBackends("two"))
		}
	})
}
