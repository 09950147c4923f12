package ingress

import "slices"

// forwardedHeader returns the variable with the header X-Forwarded-NAME, as far as its sender is trusted.
func (s *settings) forwardedHeader(name string) string {
	if s.values["restrict-forwarded-headers"].isTrue() {
		return "$k8s_forwarded_" + name
	}
	return "$http_x_forwarded_" + name
}

// defineTrustedHeaders defines the variables of forwardedHeader.
func (s *settings) defineTrustedHeaders() {
	v := s.values["restrict-forwarded-headers"]
	proxies := s.values["proxy-real-ip-cidr"]
	if !v.isTrue() {
		if use := s.values["use-forwarded-headers"]; use.isTrue() && proxies.pos != defaultsPos {
			s.findings.add(use.name, Supported, `any client can set the scheme, host and port; the key "restrict-forwarded-headers" prevents that`)
		}
		return
	}
	var networks directives
	for _, network := range slices.Compact(slices.Sorted(slices.Values(proxies.words()))) {
		networks.add(proxies.pos, network, "1")
	}
	s.http.addBlock(v.pos, networks, "geo", "$realip_remote_addr", "$k8s_is_trusted_peer")
	source := "$realip_remote_addr"
	if s.values["use-proxy-protocol"].isTrue() {
		source = "$proxy_protocol_addr"
	}
	s.http.addBlock(v.pos, networks, "geo", source, "$k8s_is_trusted_source")
	for _, name := range []string{"proto", "host", "port"} {
		s.http.addMap(v.pos, "$k8s_is_trusted_peer$k8s_is_trusted_source", s.forwardedHeader(name), "11", "$http_x_forwarded_"+name)
	}
}
