package discovery

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/registry"
)

func TestDeletedServiceLosesItsServers(t *testing.T) {
	for _, keep := range []bool{false, true} {
		forBothRegistries(t, fmt.Sprint("/keep=", keep), func(t *testing.T, kind config.ProviderKind) {
			var s registry.Server
			s.SetService("web", endpointAt("10.0.0.1:80"))
			f := newRegistryFixture(t, kind, &s)
			f.provider.KeepNotFound = keep
			f.watch(serviceQuery("web"))
			f.expect(0, "10.0.0.1:80", "")
			s.DeleteService("web")
			if keep {
				f.expect(0, "10.0.0.1:80", `"not_found keep" keeps its servers`)
			} else {
				f.expect(0, "", "")
			}
			s.SetService("web", endpointAt("10.0.0.2:80"))
			f.expect(time.Second, "10.0.0.2:80", "")
		})
	}
}

// maxConsulConnections allows for the short queries, and twice for the blocking queries of three lists and of the first
// services: net/http also completes the dial of a request that has got another connection meanwhile.
const maxConsulConnections = maxConcurrentRequests + 2*(3+maxBlockingQueries)

// Many services share a few connections. Changes, an outage and a service that is added later all arrive.
func TestManyServicesShareConnections(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		const services = 250
		var s registry.Server
		f := newRegistryFixture(t, kind, &s)
		instance := func(addr string, port int) registry.Endpoint {
			return registry.Endpoint{Addr: netip.AddrPortFrom(netip.MustParseAddr(addr), uint16(port)), Unchecked: true}
		}
		expectAll := func(d time.Duration, addr, wantErr string) {
			t.Helper()
			f.after(d)
			for i := 1; i <= services; i++ {
				f.expectService(fmt.Sprint("s", i), fmt.Sprint(addr, ":", i), wantErr)
			}
		}
		setAll := func(addr string) {
			for i := 1; i <= services; i++ {
				s.SetService(fmt.Sprint("s", i), instance(addr, i))
			}
		}
		setAll("10.0.0.1")
		s.SetService("web", endpointAt("10.0.0.9:80"))
		for i := 1; i <= services; i++ {
			f.watch(serviceQuery(fmt.Sprint("s", i)))
		}
		expectAll(time.Second, "10.0.0.1", "")
		f.watch(serviceQuery("web"))
		f.expect(0, "10.0.0.9:80", "")
		s.SetService("web", instance("10.0.0.8", 80))
		f.expect(0, "10.0.0.8:80", "")
		s.SetService("web", instance("10.0.0.7", 80))
		f.expect(minPublishInterval, "10.0.0.7:80", "")
		s.DeleteService("web")
		f.expect(minPublishInterval, "", "")
		setAll("10.0.0.2")
		expectAll(time.Minute, "10.0.0.2", "")
		if dials := f.dials.Load(); dials > maxConsulConnections {
			t.Errorf("%d connections", dials)
		}

		s.SetCustomResponseHandler(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		expectAll(time.Minute, "10.0.0.2", "timed out")
		setAll("10.0.0.3")
		s.SetCustomResponseHandler(nil)
		expectAll(30*time.Second, "10.0.0.3", "")
	})
}

// While connections are slow to open, the queries that an open one serves must not each leave another dial behind.
func TestSlowConsulConnectionsDoNotMultiply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const services = 250
		var s registry.Server
		f := newRegistryFixture(t, config.Consul, &s)
		f.redialDelay = time.Second
		for i := range services {
			s.SetService(fmt.Sprint("s", i), endpointAt("10.0.0.1:80"))
			f.watch(serviceQuery(fmt.Sprint("s", i)))
		}
		f.after(5 * time.Second)
		for i := range services {
			f.expectService(fmt.Sprint("s", i), "10.0.0.1:80", "")
		}
		if dials := f.dials.Load(); dials > maxConsulConnections {
			t.Errorf("%d connections", dials)
		}
	})
}

func TestEndpointHostNames(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		var s registry.Server
		named := registry.Endpoint{Addr: netip.MustParseAddrPort("0.0.0.0:80"), Host: "db.test", Zone: "a"}
		s.SetEndpoints(named, endpointAt("10.0.0.9:80"))
		f := newRegistryFixture(t, kind, &s)
		f.setFile("db.test", "10.0.0.1 10.0.0.2")
		f.watch(serviceQuery("web"))
		f.expect(0, "10.0.0.1:80@a 10.0.0.2:80@a 10.0.0.9:80", "")
		if updates, _ := f.after(0); len(updates) != 1 {
			t.Errorf("the first update lacks the resolved name: %v", updates)
		}
		f.setFile("db.test", "10.0.0.3")
		f.expect(systemRefreshInterval, "10.0.0.3:80@a 10.0.0.9:80", "")
		f.setFile("db.test", "fail")
		s.SetEndpoints(named)
		f.expect(systemRefreshInterval, "10.0.0.3:80@a", `cannot resolve the instance "db.test": 2: Server failure`)
		named.Host = "gone.test"
		s.SetEndpoints(named)
		f.expect(time.Second, "", "Host not found")
	})
}

func TestIPFamily(t *testing.T) {
	for family, want := range map[string]string{
		"":                    "10.0.0.1:80 [fd00::2]:80",
		config.IPv4Only:       "10.0.0.1:80",
		config.IPv6Only:       "[fd00::1]:80 [fd00::2]:80",
		config.BothIPFamilies: "10.0.0.1:80 [fd00::1]:80 [fd00::2]:80",
	} {
		forBothRegistries(t, "/"+family, func(t *testing.T, kind config.ProviderKind) {
			want := want
			if kind == config.Consul && family == "" { // they are separate instances
				want = "10.0.0.1:80 [fd00::1]:80 [fd00::2]:80"
			}
			var s registry.Server
			s.SetEndpoints(instanceOn("dual", "10.0.0.1:80"), instanceOn("dual", "[fd00::1]:80"), instanceOn("single", "[fd00::2]:80"))
			watchRegistry(t, kind, config.ServiceSelector{IPFamily: family}, &s).expect(0, want, "")
		})
	}
}

// awaitRecords watches a query in real time until it has records, and returns them.
func awaitRecords(t *testing.T, r *Registries, q config.Query) []config.Record {
	var last atomic.Pointer[WatchUpdate]
	changed := newSignal()
	t.Cleanup(r.Watch(q, func(u WatchUpdate) {
		last.Store(&u)
		changed.notify()
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for changed.wait(ctx) {
		if records := last.Load().Records; len(records) > 0 {
			return records
		}
	}
	t.Errorf("no servers: %+v", last.Load())
	return nil
}

func TestEndpointHostNameUsesUpstreamResolver(t *testing.T) {
	t.Parallel()
	var s registry.Server
	s.SetEndpoints(registry.Endpoint{Addr: netip.MustParseAddrPort("0.0.0.0:80"), Host: "db.test"})
	server := httptest.NewServer(&s)
	ns := dnstest.Start(t)
	t.Cleanup(server.Close)
	ns.On("db.test", "A", dnstest.Response{Records: []string{"db.test. 60 IN A 10.0.0.1"}})
	q := serviceQuery("web")
	q.Provider = &config.DiscoveryProvider{Kind: config.Consul, Address: server.Listener.Addr().String(), Timeout: time.Minute}
	q.Resolver = &config.Resolver{Servers: []string{ns.Addr}, NoIPv6: true}
	q.Timeout = time.Minute
	r := &Registries{Resolver: New()}
	r.lookupNetIP = func(context.Context, string, string) ([]netip.Addr, error) { return nil, net.ErrClosed }
	if got := fmt.Sprint(awaitRecords(t, r, q)); !strings.Contains(got, "[10.0.0.1]") {
		t.Error(got)
	}
}

// In a pod, the environment names the API server. The watches of all namespaces share HTTP/2 connections to it.
func TestKubernetesInCluster(t *testing.T) {
	var s registry.Server
	s.SetEndpoints(endpointAt("10.0.0.1:80"))
	server := httptest.NewUnstartedServer(&s)
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{}
	server.StartTLS()
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	host, port, _ := net.SplitHostPort(address)
	t.Setenv("KUBERNETES_SERVICE_HOST", host)
	t.Setenv("KUBERNETES_SERVICE_PORT", port)
	var dials atomic.Int64
	r := &Registries{
		ReadFile: func(name string) ([]byte, error) {
			if strings.HasSuffix(name, "/ca.crt") {
				return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), nil
			}
			return []byte("shop"), nil
		},
		dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr != address {
				return nil, fmt.Errorf("%s is not the test's server", addr)
			}
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}
	cfg, err := config.Load(config.Options{File: "/weir.conf", ReadFile: func(string) ([]byte, error) {
		return []byte("discovery kubernetes { timeout 1m; } discovery kubernetes remote { address https://k8s.test; } http { }"), nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for i := range 50 {
		q := serviceQuery("web")
		q.Provider = cfg.Providers[0]
		q.Discovery.Namespace = fmt.Sprint("namespace", i)
		wg.Go(func() { awaitRecords(t, r, q) })
	}
	wg.Wait()
	if dials.Load() > 2*maxConcurrentRequests {
		t.Errorf("%d connections", dials.Load())
	}

	t.Setenv("KUBERNETES_SERVICE_HOST", "fd00::1")
	if got := providerAddress(cfg.Providers[0]) + " " + providerAddress(cfg.Providers[1]); got != "[fd00::1]:"+port+" k8s.test:443" {
		t.Error(got)
	}
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if got := providerAddress(cfg.Providers[0]); got != "kubernetes.default.svc:443" {
		t.Error(got)
	}
}

func TestFailingHostNameKeepsStoredServers(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		var s registry.Server
		named := registry.Endpoint{Addr: netip.MustParseAddrPort("0.0.0.0:80"), Host: "db.test"}
		s.SetEndpoints(named, endpointAt("10.0.0.9:80"))
		f := newRegistryFixture(t, kind, &s)
		f.setFile("db.test", "fail")
		q := serviceQuery("web")
		for _, stored := range []string{"10.0.0.1:80", "10.0.0.2:81", "10.0.0.9:80"} {
			at := netip.MustParseAddrPort(stored)
			q.Stored = append(q.Stored, config.Record{Addrs: []netip.Addr{at.Addr()}, Port: at.Port(), Weight: 1})
		}
		f.watch(q)
		f.expect(0, "10.0.0.1:80 10.0.0.9:80", "Server failure")
		s.SetEndpoints(named, endpointAt("10.0.0.8:80"))
		f.expect(time.Second, "10.0.0.1:80 10.0.0.8:80", "Server failure")
		f.setFile("db.test", "10.0.0.3")
		f.expect(systemRefreshInterval, "10.0.0.3:80 10.0.0.8:80", "")
	})
}

func TestDualStackInstanceIsPaired(t *testing.T) {
	forBothRegistries(t, "", func(t *testing.T, kind config.ProviderKind) {
		var s registry.Server
		named := func(host string) registry.Endpoint {
			return registry.Endpoint{Addr: netip.MustParseAddrPort("0.0.0.0:80"), Host: host}
		}
		s.SetEndpoints(named("dual.test"), named("pool.test"))
		if kind == config.Kubernetes {
			s.SetEndpoints(instanceOn("dual", "10.0.0.1:80"), instanceOn("dual", "[fd00::1]:80"), instanceOn("single", "[fd00::2]:80"))
		}
		f := newRegistryFixture(t, kind, &s)
		f.setFile("dual.test", "10.0.0.1 fd00::1")
		f.setFile("pool.test", "10.0.0.2 10.0.0.3 fd00::2")
		f.watch(config.Query{Question: config.Question{Host: "web", Discovery: config.ServiceSelector{IPFamily: config.BothIPFamilies}}})
		updates, _ := f.after(0)
		var pairs []string
		for _, r := range updates[len(updates)-1].Records {
			if r.OtherAddr.IsValid() {
				pairs = append(pairs, fmt.Sprint(r.Addrs[0], "+", r.OtherAddr))
			}
		}
		if got := strings.Join(pairs, " "); got != "10.0.0.1+fd00::1 fd00::1+10.0.0.1" {
			t.Errorf("pairs: %s", got)
		}
	})
}
