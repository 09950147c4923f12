package lb

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/dryrun"
	"github.com/weir-lb/weir/lb/oidc"
	"github.com/weir-lb/weir/lb/request"
)

// Sandbox is a compiled configuration that serves only dry runs. It is never started, so it has no listeners, health checks, logs or
// cache files, and it sends nothing to the network.
type Sandbox struct {
	b *Balancer
	g *generation

	addresses *map[string][]string // by the lower-case name of an upstream block; a pointer keeps Sandbox comparable
}

// standInAddr is the address of every host name in a Sandbox that Options.LookupHost does not resolve (RFC 5737).
var standInAddr = netip.AddrFrom4([4]byte{198, 51, 100, 1})

// NewSandbox compiles conf, which it modifies.
func NewSandbox(o Options, conf *config.Config) (*Sandbox, error) {
	o.Logs = nil
	o.Offline = true
	o.Resolver = standInResolver{}
	if o.LookupHost == nil {
		o.LookupHost = func(string, config.Pos) ([]netip.Addr, error) { return []netip.Addr{standInAddr}, nil }
	}
	b, err := New(o)
	if err != nil {
		return nil, err
	}
	b.isSandbox = true
	addresses := upstreamAddresses(conf)
	isolateConfig(conf)
	c, err := b.compile(conf)
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	c.g.Observer = nil // it would export spans
	c.commitPoolsAndZones()
	c.g.markCheckedPeersHealthy()
	return &Sandbox{b: b, g: c.g, addresses: &addresses}, nil
}

// upstreamAddresses returns the servers of each upstream block in http. Those of a state file differ between machines.
func upstreamAddresses(conf *config.Config) map[string][]string {
	addresses := map[string][]string{}
	for _, u := range conf.Upstreams() {
		if u.Stream {
			continue
		}
		var list []string
		for _, s := range u.Servers {
			hasOwnPort := s.Unix != "" || s.Service != "" || !s.Discovery.IsZero()
			switch {
			case u.State != "":
			case hasOwnPort:
				list = append(list, s.Address)
			default:
				list = append(list, net.JoinHostPort(s.Host, strconv.Itoa(int(s.Port))))
			}
		}
		addresses[ascii.ToLower(u.Name)] = list
	}
	return addresses
}

// isolateConfig removes the settings with which a request writes files, and replaces the servers that are known only at run time.
func isolateConfig(conf *config.Config) {
	for _, s := range configblocks.AllSettings(conf) {
		s.BodyFile = config.BodyFileOff
		s.ClientBodyBufferSize = math.MaxInt32
	}
	for _, h := range conf.HTTPAndStreamBlocks() {
		for _, z := range h.KeyvalZones {
			z.State = ""
		}
	}
	for _, u := range conf.Upstreams() {
		if len(u.Servers) == 0 {
			u.Servers = []config.UpstreamServer{{Pos: u.Pos, Resolve: true, ServerParams: config.DefaultServerParams()}}
		}
		for i, s := range u.Servers {
			if s.Resolve || !s.Discovery.IsZero() {
				addr := netip.AddrPortFrom(standInAddr, uint16(i+1))
				u.Servers[i] = config.UpstreamServer{
					Pos: s.Pos, Address: addr.String(), Host: standInAddr.String(), Port: addr.Port(), PortSet: true, ServerParams: s.ServerParams,
				}
			}
		}
	}
}

// Explain is like the function Explain.
func (s *Sandbox) Explain(q ExplainRequest) ([]string, error) { return s.b.explain(s.g, &q) }

// Do serves a request with stand-in backends. It fails if no server listens at the URL.
func (s *Sandbox) Do(r *dryrun.Request) (*dryrun.Result, error) {
	q := ExplainRequest{Method: r.Method, URL: r.URL, Header: r.Header, Client: r.Client}
	if r.Body != "" && !q.hasHeader("Content-Length") && !q.hasHeader("Transfer-Encoding") {
		q.Header = append(slices.Clip(q.Header), "Content-Length: "+strconv.Itoa(len(r.Body)))
	}
	m, err := s.g.dryRunRequest(&q)
	if err != nil {
		return nil, err
	}
	m.Test = &dryrun.Exchange{Request: r, Result: dryrun.Result{Prefix: s.g.conf.Prefix}}
	s.b.httpServer.Explain(s.g.Generation, m)
	result := &m.Test.Result
	for _, received := range []*dryrun.BackendRequest{result.Backend, result.Subrequest} {
		if received == nil {
			continue
		}
		if list, isBlock := (*s.addresses)[ascii.ToLower(received.Upstream)]; isBlock {
			received.Addresses = list
		}
	}
	return result, nil
}

// Close releases the sandbox.
func (s *Sandbox) Close() error {
	s.g.close()
	return s.b.Close()
}

// standInResolver is a Resolver that knows every name.
type standInResolver struct{}

func (standInResolver) CachedAddrs(string, *config.Resolver) ([]netip.Addr, bool) {
	return []netip.Addr{standInAddr}, true
}

func (standInResolver) Lookup(context.Context, string, *config.Resolver) ([]netip.Addr, error) {
	return []netip.Addr{standInAddr}, nil
}

func (standInResolver) LookupRest(<-chan struct{}, string, *config.Resolver) []netip.Addr { return nil }

func (standInResolver) RecheckHost(string, *config.Resolver, netip.Addr) {}

// wrapCredentialChecks lets the checks of credentials honor dryrun.Request.Authenticated.
func wrapCredentialChecks(checks []access.Checker) {
	for i, check := range checks {
		switch check.(type) {
		case *access.BasicAuth, *access.JWTAuth, *oidc.Auth:
			checks[i] = sandboxCredentialCheck{check}
		}
	}
}

type sandboxCredentialCheck struct{ access.Checker }

// Check implements access.Checker.
func (c sandboxCredentialCheck) Check(r *request.Request) int {
	numHeaders := len(r.Response.AddedHeaders)
	status := c.Checker.Check(r)
	test := r.Explanation.Test
	if status == 0 || test == nil {
		return status
	}
	test.Result.ChecksCredentials = true
	if !test.Request.Authenticated {
		return status
	}
	r.Explainf("access: the client counts as authenticated")
	r.Response.AddedHeaders = r.Response.AddedHeaders[:numHeaders]
	return http.StatusOK
}
