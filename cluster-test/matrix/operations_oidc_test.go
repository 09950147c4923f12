package matrix

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/testing/oidctest"
)

const oidcPort = 8320

func oidcOperations() []*operation {
	return []*operation{
		{name: "oidc-login", prepare: prepareLogin, permanent: true},
		{name: "oidc-refresh", covers: []string{"OIDC refresh"}, prepare: prepareRefresh, permanent: true},
		{name: "oidc-logout", covers: []string{"OIDC session cleanup"}, prepare: prepareLogout, permanent: true},
		{name: "oidc-end-user", covers: []string{"POST /oidc/logout"}, prepare: prepareUserLogout, permanent: true},
	}
}

// addOIDCServer starts a provider, and adds a server that requires a login with it.
func (c *cluster) addOIDCServer() *oidctest.Server {
	l, err := c.services.host.listen("tcp4", fmt.Sprint(c.services.host.ip, ":9443"))
	c.must(err)
	provider, err := oidctest.Serve(l, c.t.TempDir())
	c.must(err)
	c.t.Cleanup(provider.Close)
	server := fmt.Sprintf(`server { listen %d; auth_oidc idp; location / { try_files /none @show; } `+
		`location @show { return 200 "$oidc_claim_sub $oidc_claim_generation"; } }`, oidcPort)
	c.mustApply(func(s *site) { s.blocks = append(s.blocks, provider.Block("idp", "logout_uri /logout;"), server) })
	return provider
}

func (c *cluster) newBrowser(provider *oidctest.Server) *oidctest.Browser {
	return &oidctest.Browser{User: "ann", Provider: provider.Provider, Transport: c.client.Transport}
}

func (n *node) oidcAddr() string { return fmt.Sprint(n.ip, ":", oidcPort) }

// session returns the user and the number of refreshes that the node shows to a browser, or "logged out".
func (n *node) session(b *oidctest.Browser) string {
	if n.isFrozen() {
		return errFrozen.Error()
	}
	switch resp := b.Clone().Get(n.oidcAddr(), "/"); resp.Status {
	case http.StatusOK:
		return resp.Body
	case http.StatusFound:
		return "logged out"
	default:
		return resp.String()
	}
}

// browse returns the run function of a user's action, which must end with a redirect.
func browse(what string, act func(addr string) oidctest.Response) func(*node) result {
	return func(via *node) result {
		r := result{via: via, command: what}
		logged := len(via.Log())
		resp := oidctest.Response{Body: errFrozen.Error()}
		if !via.isFrozen() {
			resp = act(via.oidcAddr())
		}
		switch log := via.Log()[logged:]; {
		case strings.Contains(log, "has not committed the logout"):
			r.exitCode = exitOutcomeUnknown
		case resp.Status == http.StatusServiceUnavailable:
			r.exitCode = exitNoQuorum
			r.output = log
		case resp.Status != http.StatusFound:
			r.exitCode = 1
			r.output = fmt.Sprintf("%s responds with %v", via, resp)
		}
		via.c.record.logf("%v: exit code %d\n%s", r, r.exitCode, r.output)
		return r
	}
}

func prepareLogin(c *cluster, _ *node) change {
	b := c.newBrowser(c.addOIDCServer())
	logIn := func(addr string) oidctest.Response {
		resp, err := b.LogIn(addr, addr, "/")
		if resp.Status == 0 {
			resp.Body = err.Error()
		}
		return resp
	}
	return change{run: browse("log in", logIn), observe: func(n *node) string { return n.session(b) }, before: "logged out", after: "ann 0"}
}

// prepareRefresh lets a session's tokens expire while the provider refuses to serve. The observing requests then refresh them.
func prepareRefresh(c *cluster, via *node) change {
	provider := c.addOIDCServer()
	provider.Behave(oidctest.Behavior{TokenLifetime: 5 * time.Second})
	b := c.newBrowser(provider)
	_, err := b.LogIn(via.oidcAddr(), via.oidcAddr(), "/")
	c.must(err)
	var hasRecovered atomic.Bool
	provider.Behave(oidctest.Behavior{Intercept: func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path == "/token" && !hasRecovered.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		serve(w, r)
	}})
	observe := func(n *node) string {
		if reused := provider.Stats().ReusedRefreshTokens; reused > 0 {
			return fmt.Sprint(reused, " reused refresh tokens")
		}
		return n.session(b)
	}
	return change{
		run:      event("the provider recovers", func() { hasRecovered.Store(true) }),
		observe:  observe,
		before:   "ann 0",
		after:    "ann 1",
		problems: []string{"oidc_provider_unavailable"},
	}
}

func prepareLogout(c *cluster, via *node) change {
	b := c.newBrowser(c.addOIDCServer())
	_, err := b.LogIn(via.oidcAddr(), via.oidcAddr(), "/")
	c.must(err)
	logOut := func(addr string) oidctest.Response { return b.Clone().Get(addr, "/logout") }
	return change{run: browse("log out", logOut), observe: func(n *node) string { return n.session(b) }, before: "ann 0", after: "logged out"}
}

func prepareUserLogout(c *cluster, via *node) change {
	logout := prepareLogout(c, via)
	logout.run = command("oidc", "logout", "ann")
	return logout
}
