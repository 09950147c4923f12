package clustering

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// These tests discover servers in a fake Consul and Kubernetes. registry_real_test.go uses the real ones.

// HTTP and stream upstreams follow a registry, and keep their servers across an outage and a reload.
func TestServersFollowRegistry(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"consul", "kubernetes"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r, block := harness.StartFakeRegistry(t, kind)
			e := harness.StartEndpoints(t, 3)
			tcp := harness.FreeAddress(t)
			r.SetEndpoints(e[:2]...)
			// Requests pass through both kinds of upstream.
			upstream := "upstream app { zone app 64k; server web discovery=" + kind + "; }"
			conf := upstream + " server { listen LISTEN; location / { proxy_pass http://app; } location /api/ { api write=on; } " +
				"location /tcp { proxy_pass http://" + tcp + "; proxy_set_header Connection close; } } } " +
				block + " stream { " + strings.Replace(upstream, "zone app", "zone tcp", 1) + " server { listen " + tcp + "; proxy_pass app; }"
			w := harness.StartWeir(t, conf)
			w.AwaitBackends(4, "127.0.0.1 127.0.0.2")
			r.SetEndpoints(e[2])
			w.AwaitBackends(4, "127.0.0.3")
			w.Await(func() error {
				if got := w.Get("/tcp"); got != "127.0.0.3" {
					return fmt.Errorf("stream: %s", got)
				}
				return nil
			})
			checkDiscoveryLineInAPI(t, w)
			r.SetCustomResponseHandler(harness.RespondUnavailable)
			w.AwaitLog(`web (discovery=` + kind + `) could not be resolved (503 Service Unavailable: "maintenance") in upstream "app", addresses known: 1`)
			w.Reload(conf)
			if got := w.SampleBackends(4); got != "127.0.0.3" {
				t.Errorf("during the outage: %s", got)
			}
		})
	}
}

// checkDiscoveryLineInAPI checks that the API can change the parameters of a line with one discovered address, but not what it
// discovers.
func checkDiscoveryLineInAPI(t *testing.T, w *harness.Weir) {
	t.Helper()
	const path = "/api/9/http/upstreams/app/servers/"
	var servers []struct{ ID, Parent uint64 }
	if err := json.Unmarshal([]byte(w.Get(path)), &servers); err != nil || len(servers) != 2 || servers[1].Parent != servers[0].ID {
		t.Fatalf("%+v, %v", servers, err)
	}
	for body, want := range map[string]string{
		`{"max_conns":500}`:        `"max_conns":500`,
		`{"server":"127.0.0.1:1"}`: "only be changed in the configuration file",
		`{"discovery":"x"}`:        "unknown parameter",
	} {
		w.Await(func() error { // the node may still be starting its Raft log
			req, _ := http.NewRequest("PATCH", fmt.Sprint("http://", w.Addr, path, servers[0].ID), strings.NewReader(body))
			resp, err := w.HTTP.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if got, _ := io.ReadAll(resp.Body); !bytes.Contains(got, []byte(want)) {
				return fmt.Errorf("PATCH %s: %s", body, got)
			}
			return nil
		})
	}
}

// discoveredPeers returns the peers of the upstream "app".
func discoveredPeers(n *harness.Node) ([]servers.Peer, error) {
	u, err := n.Client().Upstream(n.Cluster.T.Context(), "app")
	if err != nil {
		return nil, err
	}
	return u.Servers[0].Peers, nil
}

// awaitPeers waits until every running node has exactly the given peers, as "IP" or, unless it is up, "IP=STATE".
func awaitPeers(c *harness.Cluster, want string) {
	c.T.Helper()
	for _, n := range c.Running() {
		c.Await(n.Name+" has "+want, func() error {
			peers, err := discoveredPeers(n)
			var got []string
			for _, p := range peers {
				got = append(got, strings.TrimSuffix(netip.MustParseAddrPort(p.Addr).Addr().String()+"="+p.State, "=up"))
			}
			if err == nil && strings.Join(got, " ") != want {
				err = fmt.Errorf("it has %q", got)
			}
			return err
		})
	}
}

// awaitDiscoveryProblem waits until the node's status lists a discovery problem with the text, or none if text is empty.
func awaitDiscoveryProblem(n *harness.Node, text string) {
	n.Cluster.T.Helper()
	n.Cluster.Await("the problem "+text, func() error {
		s, err := n.Client().Status(n.Cluster.T.Context())
		if got := strings.Join(s.DNSProblems, "\n"); err == nil && (!strings.Contains(got, text) || (text == "" && got != "")) {
			err = fmt.Errorf("%s reports %q", n.Name, got)
		}
		return err
	})
}

// awaitStoredEndpoints waits until the node's last known good state has endpoints.
func awaitStoredEndpoints(n *harness.Node) {
	n.Cluster.T.Helper()
	n.Cluster.Await("the stored endpoints", func() error {
		stored, err := os.ReadFile(n.Path("data/state/lkg.bin"))
		if err == nil && !bytes.Contains(stored, []byte("discovery/app web")) {
			err = os.ErrNotExist
		}
		return err
	})
}

// fetchBody returns the body of a response from the node, or the error or status.
func fetchBody(n *harness.Node, client *http.Client) string {
	resp, err := client.Get("http://" + n.Addr + "/")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Sprint(resp.Status, err)
	}
	return string(body)
}

// Three nodes agree on the endpoints of a Kubernetes Service, although each watches its own API server.
func TestRegistryInCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	e := harness.StartEndpoints(t, 5)
	var registries []*registry.Server
	for i, n := range c.Nodes {
		r, block := harness.StartFakeRegistry(t, "kubernetes")
		registries = append(registries, r)
		n.MainConf = fmt.Sprintf("%s locality zone%d;", block, i)
		e[i].Zone = fmt.Sprint("zone", i)
	}
	set := func(list ...registry.Endpoint) {
		for _, r := range registries {
			r.SetEndpoints(list...)
		}
	}
	set(e...)
	c.WriteConf("upstream app { zone app 64k; server web discovery=kubernetes port=http; prefer_locality; sticky cookie srv; }")
	c.Start()
	const all = "127.0.0.1 127.0.0.2 127.0.0.3 127.0.0.4 127.0.0.5"
	awaitPeers(c, all)

	// Each node prefers its locality, but a session stays on its server, even while that terminates.
	jar, _ := cookiejar.New(nil)
	anonymous := &http.Client{Transport: c.Transport()}
	session := &http.Client{Transport: c.Transport(), Jar: jar}
	defer anonymous.CloseIdleConnections()
	defer session.CloseIdleConnections()
	for i, n := range c.Nodes {
		if got, bound := fetchBody(n, anonymous), fetchBody(n, session); got != e[i].Addr.Addr().String() || bound != "127.0.0.1" {
			t.Errorf("%s sends a new client to %s and the session to %s", n.Name, got, bound)
		}
	}
	first := c.Nodes[0]
	for _, n := range c.Nodes {
		awaitStoredEndpoints(n) // until then it uses its own answers, so a change may show without a commit
	}
	e[0].Terminating = true
	set(e...)
	first.CLI("upstream", "up", "app", "web") // does not revive a terminating endpoint
	first.CLI("upstream", "down", "app", e[1].Addr.String())
	first.CLI("upstream", "down", "app", e[4].Addr.String())
	awaitPeers(c, "127.0.0.1=draining 127.0.0.2=down 127.0.0.3 127.0.0.4 127.0.0.5=down")
	first.CLI("upstream", "up", "app", e[1].Addr.String())
	awaitPeers(c, "127.0.0.1=draining 127.0.0.2 127.0.0.3 127.0.0.4 127.0.0.5=down")
	if got, bound := fetchBody(first, anonymous), fetchBody(first, session); !strings.HasPrefix(got, "127.") || got == "127.0.0.1" || bound != "127.0.0.1" {
		t.Errorf("while draining, a new client gets %s and the session %s", got, bound)
	}
	output := first.CLI("upstream", "list") + c.Nodes[2].CLI("explain", "http://"+c.Nodes[2].Addr+"/")
	for _, want := range []string{
		"the endpoint is terminating",
		"discovery=kubernetes port=http",
		"LOCALITY",
		"0 of 1 servers in zone0 are available",
		"spilling over",
		"in another locality",
	} {
		if !strings.Contains(output, want) {
			t.Errorf("no %q in:\n%s", want, output)
		}
	}

	// Each server stays only if two nodes find it.
	registries[0].SetEndpoints(e[2], e[3])
	registries[1].SetEndpoints(e[3], e[4])
	registries[2].SetEndpoints(e[2], e[4])
	awaitPeers(c, "127.0.0.3 127.0.0.4 127.0.0.5=down")
	proposer := -1
	c.Await("a disagreement", func() error {
		proposer = slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return strings.Contains(n.Log(), "differ between nodes") })
		if proposer < 0 {
			return errors.New("no node has logged it")
		}
		return nil
	})
	c.AwaitProblem("discovery_disagreement/app/discovery answers for web (discovery=kubernetes port=http) differ between nodes",
		"but not by "+c.Nodes[1].Name, c.Nodes...)
	set(e[3:]...)
	awaitPeers(c, "127.0.0.4 127.0.0.5=down")

	// Another node takes over from one whose API server fails.
	registries[proposer].SetCustomResponseHandler(harness.RespondUnavailable)
	set(e[2:]...)
	awaitPeers(c, "127.0.0.3 127.0.0.4 127.0.0.5=down")
	awaitDiscoveryProblem(first, "discovery lookup of web (discovery=kubernetes port=http) fails on "+c.Nodes[proposer].Name+": 503")

	// The last good set survives an upgrade and a restart of all nodes during an outage.
	for _, r := range registries {
		r.SetCustomResponseHandler(harness.RespondUnavailable)
	}
	first.Upgrade()
	awaitPeers(c, "127.0.0.3 127.0.0.4 127.0.0.5=down")
	c.ForEachNode((*harness.Node).Quit)
	c.Start()
	awaitPeers(c, "127.0.0.3 127.0.0.4 127.0.0.5=down")
}

// A node that has lost its leader follows the registry by itself. Neither a reload nor an election returns it to the
// committed servers, which are older. After an upgrade, the new process first waits for a leader again.
func TestMeasureRegistryWithoutLeader(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	c := harness.NewCluster(t, 3)
	e := harness.StartEndpoints(t, 2)
	r, block := harness.StartFakeRegistry(t, "kubernetes")
	for _, n := range c.Nodes {
		n.MainConf = block
	}
	r.SetEndpoints(e[0])
	c.WriteConf("upstream app { zone app 64k; server web discovery=kubernetes port=http; }")
	c.Start()
	alone, others := c.Nodes[0], c.Nodes[1:]
	awaitStoredEndpoints(alone)
	for _, n := range others {
		n.Freeze()
	}
	r.SetEndpoints(e[1])
	client := &http.Client{Transport: c.Transport()}
	defer client.CloseIdleConnections()
	keepsEndpoint := func(during string, run func()) {
		c.Await("the new endpoint", func() error { return harness.ContainsAll(fetchBody(alone, client), "127.0.0.2") })
		ctx, stop := context.WithCancel(t.Context())
		var load sync.WaitGroup
		load.Go(func() {
			for last := false; !last; {
				last = ctx.Err() != nil
				if got := fetchBody(alone, client); got != "127.0.0.2" {
					t.Errorf("%s: a client got %s", during, got)
					return
				}
			}
		})
		run()
		stop()
		load.Wait()
	}
	keepsEndpoint("reload", func() { alone.CLI("-s", "reload") })
	alone.Upgrade()
	client.CloseIdleConnections()
	keepsEndpoint("election", func() {
		for _, n := range others {
			n.Thaw()
		}
		c.AwaitFormed()
		awaitPeers(c, "127.0.0.2")
	})
}

// A node without a cluster keeps the last good set across a restart, and reads a token that only root may read.
func TestRegistryStandaloneRestart(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	c := harness.NewCluster(t, 1)
	e := harness.StartEndpoints(t, 2)
	r, block := harness.StartFakeRegistry(t, "consul")
	r.SetEndpoints(e...)
	n := c.Nodes[0]
	conf := fmt.Sprintf(`user nobody; error_log error.log notice; pid weir.pid; data data; %s
		http { access_log off; upstream app { zone app 64k; server web discovery=consul; } server { listen %s; location / { proxy_pass http://app; } } }`, block, n.Addr)
	for _, err := range []error{
		os.Chmod(c.Dir, 0o755),
		os.Chmod(n.Path(""), 0o755),
		os.WriteFile(n.Path("weir.conf"), []byte(strings.Replace(conf, "/token", "/missing", 1)), 0o644),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := exec.Command(c.Binary, "-t", "-p", n.Path(""), "-c", "weir.conf").CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte(`discovery provider "consul": open `)) {
		t.Errorf("weir -t without the token: %v: %s", err, out)
	}
	if err := os.WriteFile(n.Path("weir.conf"), []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	n.Start()
	awaitPeers(c, "127.0.0.1 127.0.0.2")
	awaitStoredEndpoints(n)
	r.SetCustomResponseHandler(harness.RespondUnavailable)
	n.Stop(syscall.SIGTERM, harness.Timeout)
	n.Start()
	awaitDiscoveryProblem(n, "discovery lookup of web (discovery=consul) fails: 503")
	awaitPeers(c, "127.0.0.1 127.0.0.2")
	r.SetEndpoints(e[1])
	r.SetCustomResponseHandler(nil)
	awaitPeers(c, "127.0.0.2")
	awaitDiscoveryProblem(n, "")
}
