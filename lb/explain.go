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
	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/front"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/stream"
)

// Question is a made-up request, to see where it would go.
type Question struct {
	Method string
	URL    string     // absolute: http://example.com/path?query
	Header []string   // fields, "Name: value"
	Client netip.Addr // 127.0.0.1 if it is invalid

	// Answer tells upstreams what the names stand for that they would follow;
	// nil: they have no servers by these.
	Answer func(*Prepared)
}

// Explain tells which way a request takes through a configuration, step by
// step, and why: server, location, rewriting, access, upstream, and the peer
// that would be picked. Nothing listens, and no peer and no log hears of it.
// What only a running process knows, such as failed servers, is not part of it.
// The error is one of the question or of the configuration.
func Explain(o Options, conf *config.Config, q Question) (lines []string, err error) {
	o.Logs = nil
	b, err := New(o)
	if err != nil {
		return nil, err
	}
	defer func() {
		if bad := b.Close(); err == nil {
			err = bad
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
	c.takeOver()
	c.g.assumeHealthy()
	return b.explain(c.g, &q)
}

// Explain is the function Explain for the active configuration, with runtime changes, health, load, sessions and keyval
// entries as they are now. The request is not counted and does not affect the next pick.
func (b *Balancer) Explain(q Question) ([]string, error) {
	g := b.current.Load()
	if g == nil {
		return nil, errors.New("no configuration is active yet")
	}
	g.Hold()
	defer g.Release()
	return b.explain(g, &q)
}

func (b *Balancer) explain(g *generation, q *Question) ([]string, error) {
	if at, session := strings.CutPrefix(q.URL, "tcp://"); session {
		return b.explainSession(g, q, at)
	}
	head, err := q.head()
	if err != nil {
		return nil, err
	}
	m, err := g.asked(q)
	if err != nil {
		return nil, err
	}
	m.Head = head
	return b.front.Explain(g.Generation, m), nil
}

// explainSession is Explain for what reaches an address of stream, "host:port". The host also stands for the name in a handshake.
func (b *Balancer) explainSession(g *generation, q *Question, at string) ([]string, error) {
	host, port, err := net.SplitHostPort(at)
	if err != nil {
		return nil, fmt.Errorf("the address %q is not of the form tcp://HOST:PORT", q.URL)
	}
	client := q.Client
	if !client.IsValid() {
		client = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	named, _ := netip.ParseAddr(host) // a name reaches whatever has the port
	best := -1
	var all []string
	for i := 0; g.streams != nil && i < len(g.streams.Addresses); i++ {
		spec := &g.specs[g.streams.First+i]
		all = append(all, spec.Name())
		if strconv.Itoa(int(spec.Addr.Port())) != port || spec.UDP {
			continue
		}
		if spec.Addr.Addr() == named || best < 0 && (!named.IsValid() || spec.Addr.Addr().IsUnspecified()) { // the address itself comes before all of them
			best = i
		}
	}
	if best >= 0 {
		local := g.specs[g.streams.First+best].Addr
		return b.streams.Explain(g.streams, &stream.MadeUp{Address: g.streams.Addresses[best], Local: local, Client: client, Host: host}), nil
	}
	return nil, fmt.Errorf("no server of stream listens on %s; the configuration has %s", at, cmp.Or(strings.Join(all, ", "), "none"))
}

// head is the request as a client would write it.
func (q *Question) head() ([]byte, error) {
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

// asked finds the address that the request would reach: of those with the port
// of the URL the one that its host names, else one for every address, else the
// first.
func (g *generation) asked(q *Question) (*front.MadeUp, error) {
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
	return &front.MadeUp{Address: best, Name: spec.Name(), Local: spec.Addr, Client: client, TLS: u.Scheme == "https", Host: u.Hostname()}, nil
}
