package clustering

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/registry"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// consulServer is a real Consul server on a loopback address.
type consulServer struct {
	*process.Process
	t            *testing.T
	url, serfLAN string
}

func startConsulServer(t *testing.T, settings string) *consulServer {
	consul := program.RequireFromConda(t, "consul")
	dir := t.TempDir()
	addr := loopback.FreePortRange(t, 3)
	port := addr.Port()
	conf := fmt.Sprintf(`server = true
		node_name = "server%d"
		data_dir = "%s/data"
		bind_addr = "%s"
		client_addr = "%[3]s"
		ports { http = %[1]d, serf_lan = %[4]d, server = %d, serf_wan = -1, dns = -1, grpc = -1 }
		performance { raft_multiplier = 1 }
		disable_update_check = true
		disable_host_node_id = true
		%s`, port, dir, addr.Addr(), port+1, port+2, settings)
	file := filepath.Join(dir, "consul.hcl")
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := process.Start(process.Options{
		Name: "consul", Program: consul, Args: []string{"agent", "-config-file", file}, LogFile: filepath.Join(dir, "output"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGKILL, harness.Timeout) })
	return &consulServer{Process: p, t: t, url: "http://" + addr.String(), serfLAN: fmt.Sprint(addr.Addr(), ":", port+1)}
}

// put repeats a request with the administrator's token until Consul accepts it, and returns the IDs in the response.
func (c *consulServer) put(path string, body registry.Object) (created struct{ ID, SecretID string }) {
	c.t.Helper()
	data, _ := json.Marshal(body)
	err := c.AwaitReady(c.t.Context(), 2*harness.Timeout, func() error {
		req, _ := http.NewRequest("PUT", c.url+path, bytes.NewReader(data))
		req.Header.Set("X-Consul-Token", "administrator")
		resp, err := (&http.Client{Timeout: harness.Timeout}).Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("PUT %s: %s: %s", path, resp.Status, text)
		}
		_ = json.Unmarshal(text, &created) // only some responses have IDs
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return created
}

// awaitResponse waits until the response to a GET request contains want.
func (c *consulServer) awaitResponse(path, want string) {
	c.t.Helper()
	err := c.AwaitReady(c.t.Context(), harness.Timeout, func() error {
		resp, err := (&http.Client{Timeout: harness.Timeout}).Get(c.url + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return harness.ContainsAll(string(text), want)
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *consulServer) register(host string, port uint16) {
	c.put("/v1/catalog/register", registry.Object{"Node": "apps", "Address": host, "Service": registry.Object{"Service": "web", "Port": port}})
}

func (c *consulServer) deregister() {
	c.put("/v1/catalog/deregister", registry.Object{"Node": "apps", "ServiceID": "web"})
}

// StartWeir starts a standalone node that proxies to the service "web", or else to backup.
func (c *consulServer) startWeir(settings string, backup registry.Endpoint) *harness.Weir {
	return harness.StartWeir(c.t, fmt.Sprintf(`upstream app { zone app 64k; server web discovery=consul ip_family=ipv4; server %s backup; }
		server { listen LISTEN; location / { proxy_pass http://app; } } } discovery consul { address %s; %s`, backup.Addr, c.url, settings))
}

// Without ACLs, a deregistered instance is removed. Without a leader, a new node still gets its servers.
func TestRealConsulWithoutACLs(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startConsulServer(t, "bootstrap_expect = 2")
	other := startConsulServer(t, fmt.Sprintf("bootstrap_expect = 2\nretry_join = [%q]\nretry_interval = \"100ms\"", c.serfLAN))
	e := harness.StartEndpoints(t, 2)
	c.register("localhost", e[0].Addr.Port())
	w := c.startWeir("", e[1])
	w.AwaitBackends(2, "127.0.0.1")
	c.deregister()
	w.AwaitBackends(2, "127.0.0.2")
	c.register("127.0.0.1", e[0].Addr.Port())
	w.AwaitBackends(2, "127.0.0.1")

	c.awaitResponse("/v1/health/service/web?stale", `"Service":"web"`) // a follower learns of a commit after the leader
	other.Stop(syscall.SIGKILL, harness.Timeout)
	c.awaitResponse("/v1/status/leader", `""`)
	late := c.startWeir("", e[1])
	late.AwaitBackends(2, "127.0.0.1")
	late.AwaitLog("the instances are from a stale read")
}

// With ACLs, an empty answer removes the servers only if the token may read the service and its nodes.
func TestRealConsulWithACLs(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	type object = registry.Object
	const service, nodes = `service "web" { policy = "read" } `, `node_prefix "" { policy = "read" } `
	c := startConsulServer(t, "bootstrap = true\n"+`acl { enabled = true, default_policy = "deny", tokens { master = "administrator" } }`)
	e := harness.StartEndpoints(t, 2)
	c.register("127.0.0.1", e[0].Addr.Port())
	startWithPolicy := func(name string) (w *harness.Weir, policyID string) {
		policyID = c.put("/v1/acl/policy", object{"Name": name, "Rules": service + nodes}).ID
		token := c.put("/v1/acl/token", object{"Policies": []object{{"Name": name}}})
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(token.SecretID), 0o600); err != nil {
			t.Fatal(err)
		}
		w = c.startWeir("token_file "+file+";", e[1])
		w.AwaitBackends(2, "127.0.0.1")
		return w, policyID
	}
	permitted, _ := startWithPolicy("all")
	c.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", object{"Policies": []object{{"Name": "all"}}})
	anonymous := c.startWeir("", e[1])
	anonymous.AwaitBackends(2, "127.0.0.1")

	for name, rules := range map[string]string{"service": service, "nodes": nodes} {
		w, id := startWithPolicy(name)
		c.put("/v1/acl/policy/"+id, object{"Name": name, "Rules": rules})
		// Any change of the service ends the blocking query.
		c.put("/v1/catalog/register", object{"Node": "apps", "Address": "127.0.0.1", "NodeMeta": object{"step": name}})
		w.AwaitLog("hidden by Consul's ACLs")
		w.AwaitBackends(2, "127.0.0.1")
	}

	c.deregister()
	permitted.AwaitBackends(2, "127.0.0.2")
	anonymous.AwaitLog("ACLs hide it from requests without a token")
	anonymous.AwaitBackends(2, "127.0.0.1")
}
