package traffic

import (
	"fmt"
	"strconv"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery"
	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Requests to a name resolved at run time follow DNS, and fail with nginx's error message while it does not resolve.
func TestRuntimeNameResolution(t *testing.T) {
	t.Parallel()
	port, conns := harness.StartBackendsOnOnePort(t, "127.0.0.1", "127.0.0.2", "127.0.0.3")
	ns := dnstest.Start(t)
	dead := dnstest.Start(t)
	dead.On("app.example", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
	dead.On("app.example", "AAAA", dnstest.Response{Rcode: dnstest.ServerFailure})
	b := lbtest.New(t, func(o *lb.Options) { o.Resolver = discovery.New() })
	if _, err := b.Reload(`events {} http {
		resolver ` + dead.Addr + ` ` + ns.Addr + ` ipv6=off;
		server {
			listen 127.0.0.1:8080;
			location / { proxy_pass http://$arg_host:` + port + `; }
			location /impatient { resolver ` + ns.Addr + `; resolver_timeout 50ms; proxy_pass http://$arg_host:` + port + `; }
		}
	}`); err != nil {
		t.Fatal(err)
	}
	// seen sends n requests and counts the responses per backend.
	seen := func(n int) map[string]int {
		t.Helper()
		counts := map[string]int{}
		for range n {
			r := b.Get("127.0.0.1:8080", "/?host=app.example")
			if r.Status != 200 {
				r.Body = strconv.Itoa(r.Status)
			}
			counts[r.Body]++
		}
		return counts
	}
	expect := func(got map[string]int, want map[string]int) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	shuffled := dnstest.Response{Shuffle: true, Records: []string{"app.example. 0 IN A 127.0.0.1", "app.example. 0 IN A 127.0.0.2"}}
	ns.On("app.example", "A", shuffled)
	expect(seen(10), map[string]int{"127.0.0.1": 5, "127.0.0.2": 5})

	shuffled.Records = append(shuffled.Records[:1:1], "app.example. 0 IN A 127.0.0.3")
	ns.On("app.example", "A", shuffled)
	expect(seen(10), map[string]int{"127.0.0.1": 5, "127.0.0.3": 5})
	if n := conns("127.0.0.1"); n != 1 {
		t.Errorf("got %d connections to the unchanged address, want 1", n)
	}
	ns.On("app.example", "A", dnstest.Response{Rcode: dnstest.NameError})
	expect(seen(1), map[string]int{"502": 1})
	b.Errors.Await(t, "app.example could not be resolved (3: Host not found), client: 127.0.0.1, server: , request: ")

	ns.On("silent.example", "A", dnstest.Response{Silent: true})
	if r := b.Get("127.0.0.1:8080", "/impatient?host=silent.example"); r.Status != 502 {
		t.Error(r)
	}
	b.Errors.Await(t, "silent.example could not be resolved (110: Operation timed out), client: ")
}

// Concurrent requests for one name share one DNS query, whose result is cached until it expires.
func TestConcurrentRequestsShareDNSQuery(t *testing.T) {
	t.Parallel()
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1")
	ns := dnstest.Start(t)
	hold := make(chan struct{})
	ns.On("app.example", "A", dnstest.Response{Hold: hold, Records: []string{"app.example. 3600 IN A 127.0.0.1"}})
	b := lbtest.New(t, func(o *lb.Options) { o.Resolver = discovery.New() })
	if _, err := b.Reload(`events {} http { resolver ` + ns.Addr + ` ipv6=off; server { listen 127.0.0.1:8080;
		location / { proxy_pass http://app.example$arg_none:` + port + `; } } }`); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	send := func() {
		if r := b.Get("127.0.0.1:8080", "/"); r.Status != 200 || r.Body != "127.0.0.1" {
			t.Error(r)
		}
	}
	for range 20 {
		wg.Go(send)
	}
	ns.Wait(t, 1)
	close(hold)
	wg.Wait()
	send()
	if queries := ns.Queries(); len(queries) != 1 {
		t.Errorf("DNS queries = %q, want 1", queries)
	}
}

// A request does not wait for a slow address family, unless the addresses of the other fail.
func TestRequestTriesTheSlowerFamily(t *testing.T) {
	t.Parallel()
	port, _ := harness.StartBackendsOnOnePort(t, "127.0.0.1")
	ns := dnstest.Start(t)
	hold := make(chan struct{})
	ns.On("app.example", "A", dnstest.Response{Records: []string{"app.example. 0 IN A 127.0.0.2"}})
	ns.On("app.example", "AAAA", dnstest.Response{Hold: hold, Records: []string{"app.example. 0 IN AAAA ::ffff:127.0.0.1"}})
	resolver := discovery.New()
	t.Cleanup(resolver.Close)
	b := lbtest.New(t, func(o *lb.Options) { o.Resolver = resolver })
	if _, err := b.Reload(`events {} http { resolver ` + ns.Addr + `; server { listen 127.0.0.1:8080;
		location / { proxy_pass http://app.example$arg_none:` + port + `; } } }`); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if r := b.Get("127.0.0.1:8080", "/"); r.Status != 200 {
			t.Error(r)
		}
	})
	b.Errors.Await(t, "Connection refused")
	close(hold)
	wg.Wait()
}
