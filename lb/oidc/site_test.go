package oidc_test

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/testing/oidctest"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/logins"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/store/storetest"
)

const sessionCookie = "NGX_OIDC_SESSION"

// defaultServer shows the user and the number of refreshes. "return" runs before the access check, so it needs another location.
const defaultServer = `auth_oidc idp;
	location / { try_files /none @show; }
	location @show { return 200 "$oidc_claim_sub $oidc_claim_generation"; }`

// site is a cluster of balancers with the real session store on an in-memory log.
type site struct {
	t        *testing.T
	provider *oidctest.Server
	log      *storetest.Log
	nodes    []*node
}

// node implements logins.Cluster and logins.Primary.
type node struct {
	*lbtest.Balancer
	site     *site
	id       string
	addr     string
	store    *store.Store
	logins   *logins.Service
	handlers map[string]func(context.Context, []byte) ([]byte, error)

	isBehind      atomic.Bool // it reports that it does not follow the log
	isUnreachable atomic.Bool
}

// startSite starts nodes with further directives of the provider, and the contents of a server block.
func startSite(t *testing.T, nodes int, provider, server string) *site {
	t.Helper()
	s := newSite(t, nodes)
	s.configure(s.provider.Block("idp", provider), server)
	return s
}

func newSite(t *testing.T, nodes int) *site {
	t.Helper()
	s := &site{t: t, provider: oidctest.Start(t), log: storetest.NewLog(t)}
	for i := range nodes {
		n := &node{Balancer: lbtest.New(t), site: s, id: strconv.Itoa(i), store: s.log.NewNode(nil)}
		n.startLogins()
		s.nodes = append(s.nodes, n)
	}
	return s
}

// startLogins gives the node a session store that knows only what a restarted one would.
func (n *node) startLogins() {
	n.handlers = map[string]func(context.Context, []byte) ([]byte, error){}
	n.logins = logins.New(logins.Options{Store: n.store, Cluster: n, Primary: n, OIDC: n.OIDC(), Files: &durable.Dir{Path: n.Dir}})
	n.logins.StateLoaded()
}

// runCleanup runs the node's cleanup until stop is called.
func (n *node) runCleanup() (stop func()) {
	ctx, cancel := context.WithCancel(n.site.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.logins.Controllers()[1].Run(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

func (s *site) configure(httpBlock, server string) {
	s.t.Helper()
	for _, n := range s.nodes {
		_, err := n.Reload("http { " + httpBlock + " server { listen 127.0.0.1:80; " + server + " } }")
		s.must(err)
		n.addr = n.Addr("127.0.0.1:80")
	}
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) addr() string { return s.nodes[0].addr }

func (s *site) browser(user string) *oidctest.Browser {
	transport := &http.Transport{}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &oidctest.Browser{User: user, Provider: s.provider.Provider, Transport: transport}
}

func (s *site) logIn(user string) *oidctest.Browser {
	s.t.Helper()
	b := s.browser(user)
	_, err := b.LogIn(s.addr(), s.nodes[len(s.nodes)-1].addr, "/")
	s.must(err)
	return b
}

// expect checks the start of the status and body that each node returns for "/".
func (s *site) expect(b *oidctest.Browser, want string) {
	s.t.Helper()
	for _, n := range s.nodes {
		if got := b.Clone().Get(n.addr, "/").String(); !strings.HasPrefix(got, want) {
			s.t.Fatalf("%s at node %s: got %q, want %q", b.User, n.id, got, want)
		}
	}
}

func (s *site) await(what string, done func() bool) {
	s.t.Helper()
	lbtest.Await(s.t, done, func() string { return what })
}

func (s *site) age(b *oidctest.Browser, d time.Duration) {
	s.t.Helper()
	for _, n := range s.nodes {
		n.OIDC().ForgetFailures()
	}
	s.must(s.nodes[0].OIDC().Age(cookieValue(b, sessionCookie), d))
}

func (s *site) numSessions() int { return s.nodes[0].store.Count("oidc/") }

func cookieValue(b *oidctest.Browser, name string) string {
	for _, c := range b.Cookies() {
		if c.Name == name {
			return c.Value
		}
	}
	return ""
}

// respondAt returns an interceptor that replaces the response for one path.
func respondAt(path string, status int, body string) func(http.ResponseWriter, *http.Request, http.HandlerFunc) {
	return func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if !strings.HasPrefix(r.URL.Path, path) {
			serve(w, r)
			return
		}
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body)) // the test sees a lost response
	}
}

func (n *node) SelfCapabilities() capability.Set {
	if n.isBehind.Load() {
		return capability.Member
	}
	return capability.All
}

func (n *node) other(id string) *node {
	i, _ := strconv.Atoi(id)
	return n.site.nodes[i]
}

func (n *node) Capabilities(id string) capability.Set { return n.other(id).SelfCapabilities() }

func (n *node) OtherAliveNodes() (ids []string) {
	for _, other := range n.site.nodes {
		if other != n {
			ids = append(ids, other.id)
		}
	}
	return ids
}

func (n *node) Call(ctx context.Context, id, method string, body []byte) ([]byte, error) {
	if n.isUnreachable.Load() || n.other(id).isUnreachable.Load() {
		return nil, errors.New("unreachable")
	}
	return n.other(id).handlers[method](ctx, body)
}

func (n *node) HandleMembersOnly(method string, h func(context.Context, []byte) ([]byte, error)) {
	n.handlers[method] = h
}

func (n *node) IsReplica() bool { return false }

func (n *node) ForwardLoginRequest(context.Context, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}
