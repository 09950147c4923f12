package upstreams

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
)

// fakeResolver is a scripted Resolver.
type fakeResolver struct {
	mu      sync.Mutex
	hosts   map[string]string // space-separated addresses, or an error text
	queries []string
	cause   error // wrapped by errors
	hold    func(ctx context.Context) error
}

// takeQueries returns the queries made since the last call.
func (n *fakeResolver) takeQueries() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	requested := strings.Join(n.queries, ",")
	n.queries = nil
	return requested
}

func (n *fakeResolver) CachedAddrs(string, *config.Resolver) ([]netip.Addr, bool) { return nil, false }

func (n *fakeResolver) LookupRest(<-chan struct{}, string, *config.Resolver) []netip.Addr { return nil }

func (n *fakeResolver) RecheckHost(string, *config.Resolver, netip.Addr) {}

func (n *fakeResolver) Lookup(ctx context.Context, host string, conf *config.Resolver) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.queries = append(n.queries, host+" of "+strings.Join(conf.Servers, " "))
	if n.hold != nil {
		return nil, n.hold(ctx)
	}
	text, ok := n.hosts[host]
	if !ok {
		text = "3: Host not found"
	}
	var list []netip.Addr
	for _, word := range strings.Fields(text) {
		a, err := netip.ParseAddr(word)
		if err != nil {
			return nil, lookupError{text, n.cause}
		}
		list = append(list, a)
	}
	return list, nil
}

func (n *fakeResolver) set(host, text string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[host] = text
}

// lookupError is an error whose text does not include its cause.
type lookupError struct {
	text  string
	cause error
}

func (f lookupError) Error() string { return f.text }
func (f lookupError) Unwrap() error { return f.cause }

// startWithResolver starts a balancer that uses n.
func startWithResolver(t *testing.T, n *fakeResolver, conf string) *lbtest.Balancer {
	t.Helper()
	b := lbtest.New(t, func(o *lb.Options) { o.Resolver = n })
	if _, err := b.Reload(conf); err != nil {
		t.Fatal(err)
	}
	return b
}

func port(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// TestResolve checks where a proxy_pass with variables sends a request.
func TestResolve(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, c.Header("Host")) })
	path := t.TempDir() + "/s"
	lbtest.StartUnixBackend(t, path, func(c *lbtest.Call) { c.Respond(200, "socket") })
	n := &fakeResolver{hosts: map[string]string{
		"app.example": "127.0.0.1", "group": "127.0.0.1", "slow.example": "110: Operation timed out",
	}, cause: errors.New("no answer")}
	b := startWithResolver(t, n, fmt.Sprintf(`events {} http {
		resolver 127.0.0.1;
		log_format upstreams "$upstream_addr $upstream_status $proxy_host:$proxy_port";
		access_log access.log upstreams;
		upstream Group { server %[1]s; }
		server {
			listen 127.0.0.1:8080;
			location / { proxy_pass http://$arg_to; }
			location /static { proxy_pass http://localhost:%[2]s; }
			location /own/ { resolver 127.0.0.2 [::1]:5353 ipv6=off; proxy_pass http://$arg_to; }
			location /none/ { proxy_pass $arg_to; }
		}
	}`, be.Addr(), port(be.Addr())))
	for _, c := range []struct {
		path, want string // status and body
		requested  string // host and name servers; empty if there was no query
		log        string // expected in the error log
	}{
		{"/?to=group", "200 group", "", ""},
		{"/?to=GROUP", "200 GROUP", "", ""},
		{"/?to=group:" + port(be.Addr()), "200 group:" + port(be.Addr()), "group of 127.0.0.1:53", ""},
		{"/?to=localhost:" + port(be.Addr()), "200 localhost:" + port(be.Addr()), "", ""}, // known from /static
		{"/?to=" + be.Addr(), "200 " + be.Addr(), "", ""},
		{"/?to=unix:" + path, "200 socket", "", ""},
		{"/?to=app.example:" + port(be.Addr()), "200 app.example:" + port(be.Addr()), "app.example of 127.0.0.1:53", ""},
		{"/own/?to=app.example:" + port(be.Addr()), "200 app.example:" + port(be.Addr()), "app.example of 127.0.0.2:53 [::1]:5353", ""},
		{"/?to=no.example", "502", "no.example of 127.0.0.1:53", "no.example could not be resolved (3: Host not found), client: 127.0.0.1, server: , request:"},
		{"/?to=NO.Example.", "502", "NO.Example. of 127.0.0.1:53", "*10 no.example could not be resolved (3: Host not found), client:"},
		{"/?to=slow.example", "502", "slow.example of 127.0.0.1:53", "slow.example could not be resolved (110: Operation timed out), client:"},
		{"/none/?to=ftp://x", "500", "", `invalid URL prefix in "ftp://x", client:`},
	} {
		n.takeQueries()
		r := b.Get(fixture.Addr, c.path)
		got := strings.TrimSpace(fmt.Sprint(r.Status, " ", r.Body))
		if r.Status != 200 {
			got = fmt.Sprint(r.Status)
		}
		if requested := n.takeQueries(); got != c.want || requested != c.requested {
			t.Errorf("%s: %s, queries %q", c.path, got, requested)
		}
		if c.log != "" {
			b.Errors.Await(t, c.log)
		}
	}
	b.Errors.Await(t, "no answer while resolving slow.example, client:")
}

// Name servers may be given by host name, which must resolve when the configuration is loaded.
func TestNameServersByName(t *testing.T) {
	t.Parallel()
	n := &fakeResolver{hosts: map[string]string{}}
	b := startWithResolver(t, n, fixture.Site("resolver localhost:5353 ipv6=off; location / { proxy_pass http://$arg_to; }"))
	b.Get(fixture.Addr, "/?to=app.example")
	if requested := n.takeQueries(); !strings.Contains(requested, "127.0.0.1:5353") || strings.Contains(requested, ",") {
		t.Errorf("unexpected DNS queries %q", requested)
	}
	_, err := b.Reload(fixture.Site("resolver no..host;"))
	if err == nil || !strings.Contains(err.Error(), `host not found in resolver "no..host" in `) {
		t.Error(err)
	}
}

func TestNoResolver(t *testing.T) {
	t.Parallel()
	b := startWithResolver(t, &fakeResolver{}, fixture.Site(`location / { proxy_pass http://$arg_to; }`))
	if r := b.Get(fixture.Addr, "/?to=app.example"); r.Status != 502 {
		t.Error(r)
	}
	b.Errors.Await(t, "[error] 1#1: *1 no resolver defined to resolve app.example, client: ")
}

// Idle connections last as long as their peer's address, across changes of other addresses and reloads.
func TestResolvedKeepsConnections(t *testing.T) {
	t.Parallel()
	be := lbtest.StartBackend(t, lbtest.EchoRequest)
	n := &fakeResolver{hosts: map[string]string{"app.example": "127.0.0.1"}}
	conf := fixture.Site(`resolver 127.0.0.1; location / { proxy_pass http://app.example:$arg_port; proxy_connect_timeout 1s; }`)
	b := startWithResolver(t, n, conf)
	send := func() {
		t.Helper()
		if r := b.Get(fixture.Addr, "/?port="+port(be.Addr())); r.Status != 200 {
			t.Error(r)
		}
	}
	send()
	send()
	n.set("app.example", "127.0.0.1 127.0.0.9") // nothing listens on the second
	send()
	send()
	n.set("app.example", "127.0.0.1")
	send()
	if _, err := b.Reload(conf); err != nil {
		t.Fatal(err)
	}
	send()
	if be.Conns() != 1 {
		t.Errorf("%d connections", be.Conns())
	}
	n.set("app.example", "127.0.0.9")
	if r := b.Get(fixture.Addr, "/?port="+port(be.Addr())); r.Status != 502 {
		t.Error("the old address is used:", r)
	}
}

// A name's addresses are never marked as failed: each request tries them again.
func TestResolvedPeersAreNotMarkedFailed(t *testing.T) {
	t.Parallel()
	addr := loopback.RefusingAddr(t).String()
	n := &fakeResolver{hosts: map[string]string{"app.example": "127.0.0.1 127.0.0.2"}}
	b := startWithResolver(t, n, `events {} http { resolver 127.0.0.1; log_format tries "$upstream_addr"; access_log access.log tries;
		server { listen 127.0.0.1:8080; location / { proxy_pass http://app.example:$arg_port; } } }`)
	for range 3 {
		if r := b.Get(fixture.Addr, "/?port="+port(addr)); r.Status != 502 {
			t.Error(r)
		}
	}
	if strings.Contains(b.Errors.String(), "no live upstreams") {
		t.Error("addresses were disabled")
	}
}

// A client disconnect cancels the DNS lookup.
func TestDisconnectWhileResolving(t *testing.T) {
	t.Parallel()
	for name, ignore := range map[string]string{"heeded": "", "ignored": "proxy_ignore_client_abort on;"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			waiting := make(chan struct{})
			cancelled := make(chan error, 1)
			n := &fakeResolver{hold: func(ctx context.Context) error {
				close(waiting)
				<-ctx.Done()
				cancelled <- context.Cause(ctx)
				if errors.Is(ctx.Err(), context.DeadlineExceeded) {
					return lookupError{"110: Operation timed out", nil}
				}
				return context.Cause(ctx)
			}}
			limit := "1h"
			if ignore != "" {
				limit = "100ms" // the timeout ends the lookup in this case
			}
			conf := fixture.Site("resolver 127.0.0.1; resolver_timeout " + limit + "; location / { " + ignore + " proxy_pass http://app.example$arg_x; }")
			b := startWithResolver(t, n, conf)
			c := b.Dial(fixture.Addr)
			c.Send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
			<-waiting
			c.Close()
			err := <-cancelled
			if ignore != "" {
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("ended by %v", err)
				}
				b.Errors.Await(t, "app.example could not be resolved (110: Operation timed out), client:")
				return
			}
			b.Errors.Await(t, "[info] 1#1: *1 epoll_wait() reported that client prematurely closed connection, client: 127.0.0.1")
			if line := b.Access.AwaitLines(t, 1)[0]; !strings.Contains(line, `" 499 0 "`) {
				t.Error(line)
			}
		})
	}
}
