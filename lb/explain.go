package lb

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stream"
)

// ExplainRequest describes a hypothetical request for Explain.
type ExplainRequest struct {
	Method string
	URL    string     // absolute: http://example.com/path?query
	Header []string   // each "Name: value"
	Client netip.Addr // 127.0.0.1 if invalid

	// Answer supplies DNS answers for the upstream servers that are resolved at run time. If nil, those servers have no
	// addresses.
	Answer func(*Prepared)
}

// Explain describes, step by step, how a configuration would route a request, and why: server, location, rewrites,
// access checks, upstream and the peer that would be picked. It is a dry run that opens no listener, contacts no peer
// and writes no log. Runtime state such as failed servers is not considered. It returns an error if q or the
// configuration is invalid.
func Explain(o Options, conf *config.Config, q ExplainRequest) (lines []string, err error) {
	o.Logs = nil
	b, err := New(o)
	if err != nil {
		return nil, err
	}
	defer func() {
		if closeErr := b.Close(); err == nil {
			err = closeErr
		}
	}()
	c, err := b.compile(conf)
	if err != nil {
		return nil, err
	}
	defer c.g.close()
	if q.Answer != nil {
		q.Answer(&Prepared{b: b, c: c})
	}
	c.commit()
	c.g.assumeHealthy()
	return b.explain(c.g, &q)
}

// Explain is like the function Explain but uses the active configuration, with current runtime changes, health, load,
// sessions and keyval entries. The request is not counted and does not affect the next pick.
func (b *Balancer) Explain(q ExplainRequest) ([]string, error) {
	g := b.current.Load()
	if g == nil {
		return nil, errors.New("no configuration is active yet")
	}
	g.Retain()
	defer g.Release()
	return b.explain(g, &q)
}

func (b *Balancer) explain(g *generation, q *ExplainRequest) ([]string, error) {
	if at, session := strings.CutPrefix(q.URL, "tcp://"); session {
		return b.explainSession(g, q, at)
	}
	head, err := q.rawHeader()
	if err != nil {
		return nil, err
	}
	m, err := g.dryRunRequest(q)
	if err != nil {
		return nil, err
	}
	m.Header = head
	return b.front.Explain(g.Generation, m), nil
}

// explainSession is Explain for a stream address, "host:port". The host also serves as the SNI name.
func (b *Balancer) explainSession(g *generation, q *ExplainRequest, at string) ([]string, error) {
	host, port, err := net.SplitHostPort(at)
	if err != nil {
		return nil, fmt.Errorf("the address %q is not of the form tcp://HOST:PORT", q.URL)
	}
	client := q.Client
	if !client.IsValid() {
		client = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	named, _ := netip.ParseAddr(host) // a host name matches any address with the port
	best := -1
	var all []string
	for i := 0; g.streams != nil && i < len(g.streams.Addresses); i++ {
		spec := &g.specs[g.streams.FirstSpec+i]
		all = append(all, spec.Name())
		if strconv.Itoa(int(spec.Addr.Port())) != port || spec.UDP {
			continue
		}
		if spec.Addr.Addr() == named || best < 0 && (!named.IsValid() || spec.Addr.Addr().IsUnspecified()) { // an exact address beats the wildcard
			best = i
		}
	}
	if best >= 0 {
		local := g.specs[g.streams.FirstSpec+best].Addr
		return b.streams.Explain(g.streams, &stream.DryRunSession{Address: g.streams.Addresses[best], Local: local, Client: client, Host: host}), nil
	}
	return nil, fmt.Errorf("no server of stream listens on %s; the configuration has %s", at, cmp.Or(strings.Join(all, ", "), "none"))
}

// rawHeader returns the request line and headers as a client would send them.
func (q *ExplainRequest) rawHeader() ([]byte, error) {
	u, err := url.Parse(q.URL)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("the URL %q is not of the form http://HOST/PATH or https://HOST/PATH", q.URL)
	}
	_, path, _ := strings.Cut(q.URL, "://")
	path = strings.TrimPrefix(path, u.Host)
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	path, _, _ = strings.Cut(path, "#")
	out := q.Method + " " + path + " HTTP/1.1\r\n"
	named := false
	for _, h := range q.Header {
		name, _, ok := strings.Cut(h, ":")
		if !ok || strings.ContainsAny(h, "\r\n") {
			return nil, fmt.Errorf("the field %q is not of the form NAME: VALUE", h)
		}
		named = named || ascii.EqualFold(name, "Host")
		out += h + "\r\n"
	}
	if !named {
		out += "Host: " + u.Host + "\r\n"
	}
	return []byte(out + "\r\n"), nil
}

// dryRunRequest selects the listen address that the request would reach. Among those with the URL's port it prefers the
// one equal to the URL's host, then a wildcard, then the first.
func (g *generation) dryRunRequest(q *ExplainRequest) (*front.DryRunRequest, error) {
	u, err := url.Parse(q.URL)
	if err != nil {
		return nil, err
	}
	port := u.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
	}
	named, _ := netip.ParseAddr(u.Hostname())
	var best *site.Address
	rank := 0
	var all []string
	for _, a := range g.Addresses {
		spec := &g.specs[a.Spec]
		all = append(all, spec.Name())
		if !spec.Addr.IsValid() || strconv.Itoa(int(spec.Addr.Port())) != port {
			continue
		}
		r := 1
		switch {
		case spec.Addr.Addr() == named:
			r = 3
		case spec.Addr.Addr().IsUnspecified():
			r = 2
		}
		if r > rank {
			best, rank = a, r
		}
	}
	if best == nil {
		return nil, fmt.Errorf("no server listens on port %s; the configuration has %s", port, strings.Join(all, ", "))
	}
	if u.Scheme == "https" && !best.TLS {
		return nil, fmt.Errorf("%s is not for TLS, but the URL begins with https", g.specs[best.Spec].Name())
	}
	client := q.Client
	if !client.IsValid() {
		client = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	spec := &g.specs[best.Spec]
	return &front.DryRunRequest{Address: best, Name: spec.Name(), Local: spec.Addr, Client: client, TLS: u.Scheme == "https", Host: u.Hostname()}, nil
}
