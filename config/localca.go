package config

import (
	"net/netip"
	"slices"
	"strings"
)

// LocalCAURI stands for weir's own CA in ACMEIssuer.URI.
const LocalCAURI = "local"

// IsLocal reports whether the issuer is weir's own CA, which needs neither an account nor challenges.
func (is *ACMEIssuer) IsLocal() bool { return is.URI == LocalCAURI }

// localCANames returns the names for which "ssl_certificate auto" uses the local CA, or nil if the server needs an ACME CA: the
// configuration has an acme_issuer, or one of the server's names may be public.
func (b *builder) localCANames(srv *Server, r *acmeCertRequest) (names []Text) {
	if r.issuer != "" || b.acme.hasIssuerBlock || srv.TLS.OnDemand != nil {
		return nil
	}
	for _, n := range srv.Names {
		if n.Name == "" || n.Name == "_" {
			continue
		}
		list := acmeIdentifiers(n.Name)
		if n.Kind == NameRegex || list == nil || slices.ContainsFunc(list, isPublicName) {
			return nil
		}
		names = append(names, textsAt(list, n.Pos)...)
	}
	// Beside servers that use Let's Encrypt, one without a name is a default server, which should reject handshakes instead.
	if names == nil && !b.acme.acceptTerms {
		names = []Text{{Value: "localhost", Pos: r.pos}}
	}
	if slices.ContainsFunc(names, func(name Text) bool { return name.Value == "localhost" }) {
		names = append(names, textsAt([]string{"127.0.0.1", "::1"}, r.pos)...)
	}
	return names
}

// isPublicName reports whether a public CA may certify a DNS name, a wildcard or an IP address.
func isPublicName(name string) bool {
	if addr, err := netip.ParseAddr(name); err == nil {
		return !isReservedAddr(addr)
	}
	return isPublicDomainName(strings.TrimPrefix(name, "*."))
}

// localIssuer returns the issuer that stands for the local CA.
func (b *builder) localIssuer(at Pos) *ACMEIssuer {
	if b.acme.localIssuer == nil {
		b.acme.localIssuer = &ACMEIssuer{Pos: at, Name: "the local CA", URI: LocalCAURI}
	}
	return b.acme.localIssuer
}
