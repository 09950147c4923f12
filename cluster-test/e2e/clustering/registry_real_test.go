package clustering

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/servers"
)

// realRegistry is three nodes and a real Consul or Kubernetes API server, each in a network namespace without a route to
// the outside. All addresses of 10.99.0.0/16 belong to the host apps.
type realRegistry struct {
	*harness.Cluster
	host, apps *network.Host
	url        string
	serverLine string // the parameters of a server line that selects the instances
	adminAPI   *http.Client
	set        func([]registry.Endpoint)                 // replaces the instances of the service "web"
	create     func(service string, e registry.Endpoint) // registers another service, or replaces its instance
}

func startRealRegistry(t *testing.T, kind string) *realRegistry {
	start := (*realRegistry).startConsul
	if kind == "consul" {
		program.RequireFromConda(t, "consul")
	} else {
		program.RequireFromConda(t, "etcd")
		program.RequireFromConda(t, "kube-apiserver")
		start = (*realRegistry).startKubernetes
	}
	c := harness.NewClusterIn(t, network.New(t, "10.77.0.0/24"), 3)
	r := &realRegistry{Cluster: c, host: c.AddHost("registry"), apps: c.AddHost("apps")}
	r.url = fmt.Sprintf("https://%s:8443", r.host.Addr)
	r.addRoute(r.apps, "local 10.99.0.0/16 dev lo")
	certPEM, keyPEM, tlsConf := harness.NewRegistryCertificate(t, r.host.Addr)
	r.writeFile("cert.pem", certPEM)
	r.writeFile("key.pem", keyPEM)
	r.adminAPI = &http.Client{Timeout: harness.Timeout, Transport: &http.Transport{DialContext: r.host.Dial, TLSClientConfig: tlsConf}}
	t.Cleanup(r.adminAPI.CloseIdleConnections)
	settings, params := start(r)
	for _, n := range c.Nodes {
		r.addRoute(n.Host, "10.99.0.0/16 via "+r.apps.Addr.String())
		n.MainConf = fmt.Sprintf("discovery %s { address %s; token_file %s/token; trusted_certificate %[3]s/cert.pem; timeout 1m; %s }",
			kind, r.url, c.Dir, settings)
	}
	c.LocationConf = "proxy_next_upstream off;" // a retry would hide a request to a stopped server
	r.serverLine = "discovery=" + kind + " " + params
	c.WriteConf("upstream app { zone app 64k; server web " + r.serverLine + "; }")
	c.Start()
	return r
}

func (r *realRegistry) addRoute(h *network.Host, route string) {
	if out, err := h.Command("ip", strings.Fields("route add "+route)...).CombinedOutput(); err != nil {
		r.T.Fatalf("ip route add %s: %v: %s", route, err, out)
	}
}

func (r *realRegistry) writeFile(name string, data []byte) {
	if err := os.WriteFile(filepath.Join(r.Dir, name), data, 0o600); err != nil {
		r.T.Fatal(err)
	}
}

// run starts a program on the registry's host. DIR in its arguments is the test's directory.
func (r *realRegistry) run(name, args string) *process.Process {
	p, err := process.Start(process.Options{
		Name:    name,
		Program: program.RequireFromConda(r.T, name),
		Args:    strings.Fields(strings.ReplaceAll(args, "DIR", r.Dir)),
		LogFile: filepath.Join(r.Dir, name+".output"),
		Command: r.host.Command,
	})
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	return p
}

// call sends a request with the administrator's token. A string is sent as YAML, and any other body as JSON.
func (r *realRegistry) call(method, path string, body any) ([]byte, error) {
	data, _ := json.Marshal(body)
	contentType := "application/json"
	if text, ok := body.(string); ok {
		data = []byte(text)
		contentType = "application/yaml"
	}
	req, err := http.NewRequest(method, r.url+path, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer administrator"}, "Content-Type": {contentType}}
	resp, err := r.adminAPI.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err = io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %.500s", method, path, resp.Status, data)
	}
	return data, err
}

func (r *realRegistry) mustCall(method, path string, body any) []byte {
	r.T.Helper()
	data, err := r.call(method, path, body)
	if err != nil {
		r.T.Fatal(err)
	}
	return data
}

// awaitCall repeats a request until the starting program accepts it.
func (r *realRegistry) awaitCall(p *process.Process, method, path string, body any) {
	r.T.Helper()
	if err := p.AwaitReady(r.T.Context(), 3*harness.Timeout, func() error { _, err := r.call(method, path, body); return err }); err != nil {
		r.T.Fatal(err)
	}
}

// startConsul starts an agent that requires a client certificate and an ACL token.
func (r *realRegistry) startConsul() (settings, params string) {
	type object = registry.Object
	r.writeFile("consul.hcl", fmt.Appendf(nil, `disable_update_check = true
		log_level = "warn"
		ports { http = -1, https = 8443, dns = -1, grpc = -1 }
		ca_file = "%s/cert.pem"
		cert_file = "%[1]s/cert.pem"
		key_file = "%[1]s/key.pem"
		verify_incoming_https = true
		acl { enabled = true, default_policy = "deny", tokens { master = "administrator" } }`, r.Dir))
	p := r.run("consul", "agent -dev -bind 127.0.0.1 -config-file DIR/consul.hcl -client "+r.host.Addr.String())
	r.awaitCall(p, "PUT", "/v1/acl/policy", object{"Name": "weir", "Rules": `service_prefix "web" { policy = "read" } node_prefix "" { policy = "read" }`})
	var token struct{ SecretID string }
	_ = json.Unmarshal(r.mustCall("PUT", "/v1/acl/token", object{"Policies": []object{{"Name": "weir"}}}), &token) // weir rejects an empty token
	r.writeFile("token", []byte(token.SecretID))
	r.mustCall("PUT", "/v1/catalog/register", object{
		"Node":    "apps",
		"Address": "10.99.0.1",
		"Service": object{"Service": "web", "Port": 1, "Tags": []string{"staging"}},
	})
	r.create = func(service string, e registry.Endpoint) {
		instance := object{"Service": service, "Address": e.Addr.Addr(), "Port": e.Addr.Port(), "Tags": []string{"production"}}
		r.mustCall("PUT", "/v1/catalog/register", object{"Node": "apps", "Address": "10.99.0.1", "Service": instance})
	}
	var before map[netip.AddrPort]registry.Endpoint
	r.set = func(list []registry.Endpoint) {
		var ops []object
		after := map[netip.AddrPort]registry.Endpoint{}
		for _, e := range list {
			after[e.Addr] = e
			if before[e.Addr] != e {
				status := map[bool]string{false: "passing", true: "critical"}[e.Terminating]
				ops = append(ops,
					object{"Service": object{"Verb": "set", "Node": "apps", "Service": object{
						"ID":      e.Addr,
						"Service": "web",
						"Address": e.Addr.Addr(),
						"Port":    e.Addr.Port(),
						"Tags":    []string{"production"},
						"Meta":    object{"zone": e.Zone},
					}}},
					object{
						"Check": object{
							"Verb":  "set",
							"Check": object{"Node": "apps", "CheckID": e.Addr, "Name": "http", "ServiceID": e.Addr, "Status": status},
						},
					})
			}
		}
		for addr := range before {
			if _, kept := after[addr]; !kept {
				ops = append(ops, object{"Service": object{"Verb": "delete", "Node": "apps", "Service": object{"ID": addr, "Service": "web"}}})
			}
		}
		if len(list) == 0 { // also the instance with another tag
			ops = append(ops, object{"Service": object{"Verb": "delete", "Node": "apps", "Service": object{"ID": "web", "Service": "web"}}})
		}
		for batch := range slices.Chunk(ops, 64) {
			r.mustCall("PUT", "/v1/txn", batch)
		}
		before = after
	}
	return fmt.Sprintf("certificate %s/cert.pem; certificate_key %[1]s/key.pem;", r.Dir), "tag=production"
}

// startKubernetes starts etcd and an API server. weir gets the service account and the permissions of the example.
func (r *realRegistry) startKubernetes() (settings, params string) {
	type object = registry.Object
	r.run("etcd", "--data-dir DIR/etcd --listen-client-urls http://127.0.0.1:2379 "+
		"--advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380")
	r.writeFile("users.csv", []byte("administrator,admin,1,system:masters\n"))
	p := r.run("kube-apiserver", `--etcd-servers http://127.0.0.1:2379 --secure-port 8443 --cert-dir DIR --tls-cert-file DIR/cert.pem --tls-private-key-file DIR/key.pem
		--token-auth-file DIR/users.csv --authorization-mode RBAC --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24
		--service-account-issuer weir-test --service-account-key-file DIR/key.pem --service-account-signing-key-file DIR/key.pem --advertise-address `+r.host.Addr.String())
	r.awaitCall(p, "GET", "/readyz", nil)
	r.mustCall("POST", "/api/v1/namespaces", object{"metadata": object{"name": "shop"}})
	manifests := harness.ReadKubernetesExample(r.T)
	r.mustCall("POST", "/api/v1/namespaces/shop/serviceaccounts", manifests["ServiceAccount"].Text)
	r.mustCall("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles", manifests["Role"].Text)
	r.mustCall("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", manifests["RoleBinding"].Text)
	var token struct{ Status struct{ Token string } }
	_ = json.Unmarshal(r.mustCall("POST", "/api/v1/namespaces/shop/serviceaccounts/weir/token", object{}), &token) // weir rejects an empty token
	r.writeFile("token", []byte(token.Status.Token))
	const path = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
	r.mustCall("POST", path, registry.EndpointSlice("other", "other", []registry.Endpoint{{Addr: netip.MustParseAddrPort("10.99.0.1:1")}}))
	r.create = func(service string, e registry.Endpoint) {
		slice := registry.EndpointSlice(service, service, []registry.Endpoint{e})
		if _, err := r.call("POST", path, slice); err != nil {
			r.mustCall("PUT", path+"/"+service, slice)
		}
	}
	var before [][]registry.Endpoint
	r.set = func(list []registry.Endpoint) {
		after := slices.Collect(slices.Chunk(slices.Clone(list), 100))
		for i := range max(len(before), len(after)) {
			name := fmt.Sprint("web-", i)
			switch {
			case i >= len(after):
				r.mustCall("DELETE", path+"/"+name, object{})
			case i >= len(before):
				r.mustCall("POST", path, registry.EndpointSlice("web", name, after[i]))
			case !slices.Equal(before[i], after[i]):
				r.mustCall("PUT", path+"/"+name, registry.EndpointSlice("web", name, after[i]))
			}
		}
		before = after
	}
	return "", "namespace=shop port=http"
}

// numberedEndpoint returns the i-th address of the host apps.
func numberedEndpoint(i int, port uint16) registry.Endpoint {
	return registry.Endpoint{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 99, byte(1 + i/250), byte(1 + i%250)}), port), Zone: fmt.Sprint("zone", i%3)}
}

// serve starts a backend that responds with the address at which it was reached.
func (r *realRegistry) serve(addr string) *http.Server {
	l, err := r.apps.Listen("tcp", addr)
	if err != nil {
		r.T.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprint(w, req.Context().Value(http.LocalAddrContextKey))
	})}
	go s.Serve(l) //nolint:errcheck // it ends with the test
	r.T.Cleanup(func() { s.Close() })
	return s
}

// apply changes the registry and waits until each node sends new clients to exactly the ready endpoints. It returns the time
// since the change began.
func (r *realRegistry) apply(list []registry.Endpoint) time.Duration {
	r.T.Helper()
	ready := map[string]string{}
	for _, e := range list {
		if !e.Terminating {
			ready[e.Addr.String()] = e.Zone
		}
	}
	start := time.Now()
	r.set(list)
	for _, n := range r.Nodes {
		r.Await(n.Name+" has the ready endpoints", func() error {
			peers, err := discoveredPeers(n)
			up := slices.DeleteFunc(peers, func(p servers.Peer) bool { return p.State == "draining" && p.Active == 0 })
			if err == nil && (len(up) != len(ready) ||
				slices.ContainsFunc(up, func(p servers.Peer) bool {
					return p.State != "up" || ready[p.Addr] != p.Locality || p.Locality == ""
				})) {
				s, _ := n.Client().Status(r.T.Context())
				err = fmt.Errorf("%d of %d servers, problems: %q", len(up), len(ready), s.DNSProblems)
			}
			return err
		})
	}
	return time.Since(start)
}

// replaceUnderLoad replaces 50 endpoints, batch at a time, and fails the test for each lost request.
func (r *realRegistry) replaceUnderLoad(batch int) (requests int64) {
	var list []registry.Endpoint
	var servers []*http.Server
	grow := func(n int) {
		for range n {
			e := numberedEndpoint(len(servers), 3000)
			list = append(list, e)
			servers = append(servers, r.serve(e.Addr.String()))
		}
	}
	grow(50)
	r.apply(list)
	for _, n := range r.Nodes {
		awaitStoredEndpoints(n) // so that the replacement goes through Raft
	}
	ctx, cancel := context.WithCancel(r.T.Context())
	var clients sync.WaitGroup
	var sent, lost atomic.Int64
	var inFlight sync.RWMutex // read-locked during each request
	for _, n := range r.Nodes {
		clients.Go(func() {
			client := &http.Client{Timeout: harness.Timeout, Transport: r.Transport()}
			pace := time.NewTicker(2 * time.Millisecond)
			defer client.CloseIdleConnections()
			for ; ctx.Err() == nil; <-pace.C {
				inFlight.RLock()
				got := fetchBody(n, client)
				inFlight.RUnlock()
				if !strings.HasPrefix(got, "10.99.") && lost.Add(1) < 5 {
					r.T.Errorf("lost on %s: %s", n.Name, got)
				}
				sent.Add(1)
			}
		})
	}
	defer clients.Wait()
	defer cancel()
	for done := 0; done < 50; done += batch {
		grow(batch)
		for i := range batch {
			list[i].Terminating = true
		}
		r.apply(list)
		inFlight.Lock() // like a preStop hook, let the requests finish that began before the change
		for _, s := range servers[done : done+batch] {
			s.Close()
		}
		inFlight.Unlock()
		list = list[batch:]
	}
	r.apply(list)
	if lost.Load() > 0 {
		r.DumpLogs()
	}
	return sent.Load()
}

// serveMany registers n endpoints and returns them.
func (r *realRegistry) serveMany(n int) (list []registry.Endpoint) {
	r.serve(":4000")
	for i := range n {
		list = append(list, numberedEndpoint(i, 4000))
	}
	r.apply(list)
	return list
}

// checkAllReached checks that round robin on each node reaches n different servers.
func (r *realRegistry) checkAllReached(n int) {
	for _, node := range r.Nodes {
		client := &http.Client{Timeout: harness.Timeout, Transport: r.Transport()}
		reached := map[string]bool{}
		for range n {
			if got := fetchBody(node, client); strings.HasPrefix(got, "10.99.") {
				reached[got] = true
			}
		}
		client.CloseIdleConnections()
		if len(reached) != n {
			r.T.Errorf("%d requests to %s reached %d servers", n, node.Name, len(reached))
		}
	}
}

// awaitServer waits until an upstream has exactly one server on each node.
func (r *realRegistry) awaitServer(upstream string, e registry.Endpoint) {
	r.T.Helper()
	for _, n := range r.Nodes {
		r.Await(n.Name+" has the server of "+upstream, func() error {
			u, err := n.Client().Upstream(r.T.Context(), upstream)
			if err == nil && (len(u.Servers[0].Peers) != 1 || u.Servers[0].Peers[0].Addr != e.Addr.String()) {
				err = fmt.Errorf("it has %+v", u.Servers[0].Peers)
			}
			return err
		})
	}
}

// addServices adds n services with an upstream each, and checks that the nodes follow them over a few connections.
func (r *realRegistry) addServices(n int) {
	conf := "upstream app { zone app 64k; server web " + r.serverLine + "; }"
	for i := range n {
		name := fmt.Sprint("web-s", i)
		r.create(name, numberedEndpoint(i, 5000))
		conf += fmt.Sprintf("upstream %s { zone %[1]s 64k; server %[1]s %s; }", name, r.serverLine)
	}
	r.WriteConf(conf)
	for _, node := range r.Nodes {
		node.CLI("-s", "reload")
	}
	for i := 0; i < n; i += n / 10 {
		r.awaitServer(fmt.Sprint("web-s", i), numberedEndpoint(i, 5000))
	}
	r.create("web-s0", numberedEndpoint(0, 5001))
	r.awaitServer("web-s0", numberedEndpoint(0, 5001))
	for _, node := range r.Nodes {
		out, err := node.Host.Command("ss", "-Htn", "state", "established", "dst", r.host.Addr.String()).Output()
		if conns := bytes.Count(out, []byte("\n")); err != nil || conns == 0 || conns > 10 {
			r.T.Errorf("%s has %d connections to the registry: %v", node.Name, conns, err)
		}
	}
}

// With real Consul and Kubernetes, a rolling replacement loses no request, and two nodes confirm a mass removal. More services
// than Consul accepts connections work, and a deleted service loses its servers.
func TestRealRegistries(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, kind := range []string{"consul", "kubernetes"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := startRealRegistry(t, kind)
			r.replaceUnderLoad(10)
			r.apply(r.serveMany(250)[:3])
			r.checkAllReached(3)
			r.addServices(250)
			r.apply(nil)
		})
	}
}

// TestMeasureRegistries measures how long a change takes to reach three nodes, with 50 and with 5,000 endpoints.
func TestMeasureRegistries(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	for kind, name := range map[string]string{"consul": "Consul", "kubernetes": "Kubernetes"} {
		t.Run(kind, func(t *testing.T) {
			r := startRealRegistry(t, kind)
			record := func(what string, trials int, result string) {
				t.Log(what+":", result)
				measured.Record(t, name+": "+what, trials, result)
			}
			record("rolling replacement of 50 endpoints", 1, fmt.Sprintf("%d requests, 0 lost", r.replaceUnderLoad(1)))
			list := r.serveMany(5000)
			r.checkAllReached(5000)
			for _, size := range []int{5000, 50} {
				r.apply(list[:size])
				var times []time.Duration
				for i := range 20 {
					time.Sleep(time.Second) // simulated time between two deployments
					times = append(times, r.apply(list[:size-1+i%2]))
				}
				slices.Sort(times)
				record(fmt.Sprintf("a change among %d endpoints reaches three nodes", size), len(times),
					fmt.Sprintf("median %v, max %v", times[10].Round(time.Millisecond), times[19].Round(time.Millisecond)))
				if size == 50 && times[19] > time.Second {
					t.Errorf("a change took %v", times[19])
				}
			}
		})
	}
}
