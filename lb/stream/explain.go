package stream

import (
	"net/netip"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/preread"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/upstream"
)

// DryRunSession describes a hypothetical session for Explain.
type DryRunSession struct {
	Address *Address
	Local   netip.AddrPort
	Client  netip.Addr
	Host    string // the SNI name, if any
}

// Explain describes, step by step, how a Site would route a session, up to the peer that would be picked.
func (s *Streams) Explain(site *Site, m *DryRunSession) []string {
	info := &client.Info{Remote: netip.AddrPortFrom(m.Client, 50000), Local: m.Local, RemoteText: m.Client.AppendTo(nil)}
	x := &session{streams: s, site: site, address: m.Address}
	x.initRequest(info)
	r := &x.r
	r.Explanation = &request.Explanation{}
	r.Explainf("address: %s", m.Address.Name)
	status := x.admit()
	if status == 0 {
		if m.Address.TLS {
			info.TLS, x.sni = client.HelloInfo{ServerName: m.Host}, m.Host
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
	x.connectUpstream(nil) // only picks in a dry run
	return r.Explanation.Lines
}

// pickExplained picks a peer and adds the candidates to the explanation.
func (x *session) pickExplained() (*upstream.Peer, error) {
	peer, list, err := x.attempts.Pool.PickExplained(&x.attempts.Args)
	x.r.Explainf("upstream: %s, %s", x.attempts.Target.Name, x.attempts.Pool.Describe())
	for _, c := range list[:min(len(list), 100)] {
		x.r.Explainf("peer: %s", c)
	}
	return peer, err
}
