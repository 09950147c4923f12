package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/process/pidfile"
)

// A standalone node opens no cluster port. With a data directory, runtime changes survive a restart.
func TestStandaloneNode(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, "upstream app { zone app 64k; server 127.0.0.1:1 down; }"+nodetest.ProxyToApp)
		for _, port := range []int{nodetest.GossipPort, nodetest.RaftPort} {
			if _, err := c.Clients.Dial(c.T.Context(), "tcp", fmt.Sprint(n.Addr, ":", port)); !errors.Is(err, syscall.ECONNREFUSED) {
				c.T.Errorf("port %d: got %v, want it closed", port, err)
			}
		}
		addAppServer(c, n, c.AddBackend("one").Addr)
		c.Must(n.CheckBackends("one"))
		n.Stop()
		n.Start()
		c.Must(n.CheckBackends("one"))
	})
}

// /dev/shm holds ordinary files, unlike the rest of /dev.
func TestControlSocketBesidePIDFileInSharedMemory(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		if !strings.HasPrefix(c.Dir, "/dev/shm/") {
			c.T.Skip("/dev/shm is not writable")
		}
		n := c.AddNode()
		startWithEditedConf(n, "data data;", "")
		client := n.Client()
		client.SocketPath = pidfile.ControlSocketPath(n.Path("weir.pid"))
		_, err := client.Status(c.T.Context())
		c.Must(err)
		n.MustRun("status")
	})
}

func TestAdminStandalone(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, `upstream app { zone app 64k; server 127.0.0.1:1 weight=2; server 127.0.0.1:2 route=b; }
			upstream fixed { server 127.0.0.1:1; }`+nodetest.ProxyToApp)
		client := n.Client()
		add := func(upstream string, words ...string) func() (admin.Result, error) {
			return func() (admin.Result, error) {
				p, err := config.ParseParams(words[1:])
				if err != nil {
					return admin.Result{}, err
				}
				return client.AddServer(c.T.Context(), upstream, servers.AddServerRequest{Server: words[0], Parameters: p})
			}
		}
		set := func(upstream, server string, state *string, words ...string) func() (admin.Result, error) {
			return func() (admin.Result, error) {
				p, err := config.ParseParams(words)
				if err != nil {
					return admin.Result{}, err
				}
				return client.EditServer(c.T.Context(), upstream, server, servers.ServerEdit{Parameters: p, AdminState: state})
			}
		}
		for _, step := range []struct {
			do   func() (admin.Result, error)
			want string
		}{
			{add("app", "127.0.0.1:3", "backup", "max_fails=0"), "<nil>"},
			{add("app", "127.0.0.1:3"), `Conflict: upstream "app" already has server "127.0.0.1:3"`},
			{add("app", "127.0.0.1:4", "weight=0"), `BadParameter: invalid parameter "weight=0"`},
			{add("app", "127.0.0.1:99999"), `BadParameter: invalid port in upstream "127.0.0.1:99999"`},
			{add("app", "app.example"), `BadParameter: no resolver defined to resolve app.example in upstream "app"`},
			{add("other", "127.0.0.1:3"), `UpstreamNotFound: upstream "other" not found; choose from: app, fixed`},
			{set("app", "127.0.0.1:1", nil, "weight=5", "down"), "<nil>"},
			{set("app", "b", new("up"), "max_conns=7"), "<nil>"},
			{set("app", "127.0.0.1:3", new("drain")), "<nil>"},
			{set("app", "127.0.0.1:3", new("none")), "<nil>"},
			{set("app", "127.0.0.1:3", new("down"), "route=c"), "<nil>"},
			{set("app", "127.0.0.1:3", nil, "resolve"), `BadParameter: parameter "resolve" cannot be changed`},
			{
				set("app", "127.0.0.1:9", nil, "weight=1"),
				`UpstreamServerNotFound: upstream "app" has no server "127.0.0.1:9"; choose from: 127.0.0.1:1, 127.0.0.1:2, 127.0.0.1:3`,
			},
			{func() (admin.Result, error) { return client.RemoveServer(c.T.Context(), "app", "127.0.0.1:2") }, "<nil>"},
			{func() (admin.Result, error) { return client.RemoveServer(c.T.Context(), "app", "127.0.0.1:2") },
				`UpstreamServerNotFound: upstream "app" has no server "127.0.0.1:2"; choose from: 127.0.0.1:1, 127.0.0.1:3`},
			{add("app", "127.0.0.7"), "<nil>"},
			{set("app", "127.0.0.7:80", new("down")), "<nil>"},
			{func() (admin.Result, error) { return client.RemoveServer(c.T.Context(), "app", "127.0.0.7:80") }, "<nil>"},
			{
				func() (admin.Result, error) { return client.TransferLeadership(c.T.Context()) },
				`NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`,
			},
			{
				func() (admin.Result, error) { return client.Leave(c.T.Context()) },
				`NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`,
			},
			{func() (admin.Result, error) {
				return client.RecoverQuorum(c.T.Context(), members.RecoverRequest{Cluster: "c"})
			}, `NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`},
			{func() (admin.Result, error) { return client.RotateKeys(c.T.Context(), members.RotateKeysRequest{}) }, "<nil>"},
			{func() (admin.Result, error) {
				return client.RotateKeys(c.T.Context(), members.RotateKeysRequest{Rings: []string{"gossip"}})
			}, `NoCluster: this node is not part of a cluster: the configuration has no "cluster" block`},
		} {
			if _, err := step.do(); adminErrorText(err) != step.want {
				c.T.Errorf("%s\nwant %s", adminErrorText(err), step.want)
			}
		}
		u, err := client.Upstream(c.T.Context(), "app")
		c.Must(err)
		var lines []string
		for _, s := range u.Servers {
			line := s.Source + " " + s.Server + " " + strings.Join(s.Args(), " ")
			if s.AdminState != nil {
				line += ", " + s.AdminState.State
			}
			for _, p := range s.Peers {
				line += ": " + p.State
			}
			lines = append(lines, line)
		}
		want := []string{"file 127.0.0.1:1 weight=5 down: down", "added 127.0.0.1:3 max_fails=0 route=c backup, down: down"}
		if !slices.Equal(lines, want) {
			c.T.Errorf("%q", lines)
		}
	})
}

// A retry with the same request ID gets the original outcome instead of a conflict.
func TestRetriedRequestIsIdempotent(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, upstreamOfNewBackend(c, "one"))
		client := n.Client()
		client.RequestID = admin.NewRequestID()
		first, err := client.AddServer(c.T.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:2"})
		c.Must(err)
		second, err := client.AddServer(c.T.Context(), "app", servers.AddServerRequest{Server: "127.0.0.1:2"})
		if err != nil || second.Index != first.Index {
			c.T.Errorf("%+v, %v", second, err)
		}
		if o, err := client.LookupWriteResult(c.T.Context(), client.RequestID); err != nil || o.Index != first.Index {
			c.T.Errorf("%+v, %v", o, err)
		}
		client.RequestID = admin.NewRequestID()
		if _, err := client.LookupWriteResult(c.T.Context(), client.RequestID); !strings.HasPrefix(adminErrorText(err), "NotFound: ") {
			c.T.Errorf("%v", err)
		}
	})
}

// The process is the only worker, so the API resets no other ID.
func TestResetUnknownWorker(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		n := startAddedNode(c, upstreamOfNewBackend(c, "one"))
		for id, want := range map[string]int{"0": 204, "7": 404, "x": 404} {
			if got, body := requestAPI(c, n, "DELETE", "9/workers/"+id, ""); got != want {
				c.T.Errorf("DELETE /workers/%s: got %d %s, want %d", id, got, body, want)
			}
		}
	})
}
