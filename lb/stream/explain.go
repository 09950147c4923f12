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
	SNIName string // the SNI name, if any
}

// Explain describes, step by step, how site would route a session, up to the peer that would be picked.
func (s *Streams) Explain(site *Site, m *DryRunSession) []string {
	info := &client.ConnInfo{Remote: netip.AddrPortFrom(m.Client, 50000), Local: m.Local, RemoteText: m.Client.AppendTo(nil)}
	x := &session{streams: s, site: site, listenAddress: m.Address}
	x.initRequest(info)
	r := &x.r
	r.Explanation = &request.Explanation{}
	r.Explainf("address: %s", m.Address.Name)
	status := x.checkAccess()
	if status == 0 {
		if m.Address.TLS {
			info.TLS = client.ClientHelloVars{ServerName: m.SNIName}
			x.sni = m.SNIName
		} else if x.server.Conf.Stream.SSLPreread {
			x.preread = &prereadValues{clientHello: &preread.ClientHello{ServerName: m.SNIName}}
			x.sni = m.SNIName
		}
		status = x.recheckAccess()
		r.Explainf("server: in %s", x.server.Conf.Pos)
	}
	if status == 0 && x.server.ReturnText == nil && x.server.PassListenerAddr == nil && x.server.ProxyPassValue == nil {
		status = 500
	}
	switch {
	case status != 0:
		r.Explainf("response: none, the session ends with status %d", status)
	case x.server.ReturnText != nil:
		r.Explainf("response: %q", x.server.ReturnText.Value(r))
	case x.server.PassListenerAddr != nil:
		r.Explainf("content: pass to local listener %s", x.server.PassListenerAddr.Value(r))
	default:
		r.Explainf("content: proxy_pass %s in %s", x.server.Conf.Stream.Proxy.URL.Value, x.server.Conf.Stream.Proxy.Pos)
		x.connectUpstream(nil) // a dry run only picks a peer, so no dial function is needed
	}
	return r.Explanation.Lines
}

// pickPeerAndExplain picks a peer and adds the candidates to the explanation.
func (x *session) pickPeerAndExplain() (*upstream.Peer, error) {
	peer, list, err := x.attempts.Pool.PickExplained(&x.attempts.PickArgs)
	x.r.Explainf("upstream: %s, %s", x.attempts.Target.Name, x.attempts.Pool.DescribeBalancing())
	if text := x.attempts.Pool.DescribeLocality(x.attempts.PickArgs.Now); text != "" {
		x.r.Explainf("locality: %s", text)
	}
	for _, c := range list[:min(len(list), 100)] {
		x.r.Explainf("peer: %s", c)
	}
	return peer, err
}
