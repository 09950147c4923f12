package stream

import (
	"net/netip"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/preread"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// MadeUp is a session that nobody has begun.
type MadeUp struct {
	Address *Address
	Local   netip.AddrPort
	Client  netip.Addr
	Host    string // that a handshake names; else a server by SNI is not found
}

// Explain tells which way a session takes through a Site, step by step, up to the server that it would be passed to.
func (s *Streams) Explain(site *Site, m *MadeUp) []string {
	info := &client.Info{Remote: netip.AddrPortFrom(m.Client, 50000), Local: m.Local, RemoteText: m.Client.AppendTo(nil)}
	x := &session{streams: s, site: site, address: m.Address}
	x.begin(info)
	r := &x.r
	r.Explanation = &request.Explanation{}
	r.Explainf("address: %s", m.Address.Name)
	status := x.admit()
	if status == 0 {
		if m.Address.TLS {
			info.TLS, x.sni = client.Greeting{Name: m.Host}, m.Host
		} else if x.server.Conf.Stream.SSLPreread {
			x.preread, x.sni = &prereadValues{hello: &preread.Hello{ServerName: m.Host}}, m.Host
		}
		status = x.readmit()
		r.Explainf("server: in %s", x.server.Conf.Pos)
	}
	if status == 0 && x.server.Return == nil && x.server.Pass == nil && x.server.Destination == nil {
		status = 500
	}
	if status != 0 {
		r.Explainf("answer: none, the session ends with %d", status)
		return r.Explanation.Lines
	}
	if x.server.Return != nil {
		r.Explainf("answer: %q", x.server.Return.Value(r))
		return r.Explanation.Lines
	}
	if x.server.Pass != nil {
		r.Explainf("content: pass to %s, where this process listens", x.server.Pass.Value(r))
		return r.Explanation.Lines
	}
	r.Explainf("content: proxy_pass %s in %s", x.server.Conf.Stream.Proxy.URL.Value, x.server.Conf.Stream.Proxy.Pos)
	x.reach(nil) // which only picks
	return r.Explanation.Lines
}

// pickExplained is the pick of a session whose steps are told.
func (x *session) pickExplained() (*upstream.Peer, error) {
	peer, list, err := x.way.Pool.PickExplained(&x.way.Args)
	x.r.Explainf("upstream: %s, %s", x.way.Target.Name, x.way.Pool.Describe())
	for _, c := range list[:min(len(list), 100)] {
		x.r.Explainf("peer: %s", c)
	}
	return peer, err
}
