package config

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/publicsuffix"

	"github.com/weir-lb/weir/internal/ascii"
)

const (
	// maxACMENames is the number of names that public CAs allow in one certificate.
	maxACMENames = 100
	// maxNamesInSmallProfiles is Let's Encrypt's limit in the profiles tlsserver and shortlived.
	maxNamesInSmallProfiles = 25
	maxLetsEncryptLabels    = 10
	// maxDNS01NameLen is the length of the longest name that has a DNS-01 record.
	maxDNS01NameLen = maxDomainNameLen - len("_acme-challenge.")
)

const letsEncryptDomain = "letsencrypt.org"

// publicCADomains are the domains of CAs that issue only publicly trusted certificates. Any other CA may be a private one,
// which can certify every name.
var publicCADomains = []string{letsEncryptDomain, "zerossl.com", "pki.goog", "ssl.com", "buypass.com", "buypass.no", "actalis.com"}

// reservedPrefixes are the special-purpose address ranges (RFC 6890) that netip.Addr has no predicate for.
var reservedPrefixes = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),
	netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("192.0.0.0/24"),
	netip.MustParsePrefix("192.0.2.0/24"),
	netip.MustParsePrefix("198.18.0.0/15"),
	netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"),
	netip.MustParsePrefix("240.0.0.0/4"),
	netip.MustParsePrefix("2001:db8::/32"),
}

// acmeIdentifiers returns the DNS names or IP address that an ACME certificate needs for a lower-case server_name, or
// nil if the name cannot be certified.
func acmeIdentifiers(name string) []string {
	if addr, err := netip.ParseAddr(strings.Trim(name, "[]")); err == nil && addr.Zone() == "" {
		return []string{addr.Unmap().String()}
	}
	name = strings.TrimSuffix(name, ".")
	base, withWWW := strings.CutPrefix(name, ".")
	if !withWWW {
		base = strings.TrimPrefix(name, "*.")
	}
	switch {
	case !isDomainName(base) || strings.Contains(base, "_"):
		return nil
	case withWWW && isDomainName("www."+base):
		return []string{base, "www." + base}
	case withWWW:
		return []string{base}
	case len(name) > maxDomainNameLen:
		return nil
	}
	return []string{name}
}

// acmeEligibleNames returns the server's names that the issuer can validate, and warns about the others.
func (b *builder) acmeEligibleNames(srv *Server, issuer *ACMEIssuer) (names []Text) {
	onlyDNS01 := slices.Equal(issuer.Challenges, []string{ChallengeDNS01})
	for _, n := range srv.Names {
		isWildcard := n.Kind == NameLeadingWildcard
		list := acmeIdentifiers(n.Name)
		isPattern := n.Kind == NameRegex || list == nil
		lacksChallenge := isWildcard && !b.canValidateWildcards(issuer)
		switch {
		case n.Name == "" || n.Name == "_":
		case srv.TLS.OnDemand != nil && (isPattern || lacksChallenge): // the names that it matches are ordered on demand
		case isPattern:
			b.warnNameLeftOut(n.Pos, n.Name, "it is not a DNS name or an IP address", "")
		case lacksChallenge:
			b.warnNameLeftOut(n.Pos, n.Name, "a wildcard requires the dns-01 challenge", hintDNS01)
		case (isWildcard || onlyDNS01) && len(strings.TrimPrefix(list[len(list)-1], "*.")) > maxDNS01NameLen:
			b.warnNameLeftOut(n.Pos, n.Name, "it is too long for the dns-01 challenge", "")
		default:
			names = append(names, textsAt(list, n.Pos)...)
		}
	}
	return names
}

func textsAt(values []string, at Pos) (list []Text) {
	for _, value := range values {
		list = append(list, Text{Value: value, Pos: at})
	}
	return list
}

func (b *builder) warnNameLeftOut(at Pos, name, reason, hint string) {
	b.warn(at, `server name "`+name+`" is left out of the ACME certificate, because `+reason, hint)
}

// certifiableNames returns the names that the issuer may certify, and warns about the others, any of which would make the
// whole order fail. If none remains it returns all, so that the configuration loads and the status shows the CA's reason.
func (b *builder) certifiableNames(names []Text, issuer *ACMEIssuer) (list []string) {
	const hint = "give it a server of its own, with a certificate from a file or from a private CA"
	hasCertifiable := slices.ContainsFunc(names, func(name Text) bool { return issuer.refusalReason(name.Value) == "" })
	for _, name := range names {
		switch reason := issuer.refusalReason(name.Value); {
		case reason == "":
		case hasCertifiable:
			b.warnNameLeftOut(name.Pos, name.Value, reason, hint)
			continue
		default:
			b.warn(name.Pos, `the ACME order for server name "`+name.Value+`" will fail, because `+reason, hint)
		}
		list = append(list, name.Value)
	}
	return list
}

// publicCADomain returns the element of publicCADomains that the issuer's directory is in, or "".
func (is *ACMEIssuer) publicCADomain() string {
	u, err := url.Parse(is.URI)
	if err != nil {
		return ""
	}
	host := "." + ascii.ToLower(strings.TrimSuffix(u.Hostname(), "."))
	for _, domain := range publicCADomains {
		if strings.HasSuffix(host, "."+domain) {
			return domain
		}
	}
	return ""
}

// refusalReason returns why the issuer never certifies a name, or "" if it may.
func (is *ACMEIssuer) refusalReason(name string) string {
	ca := is.publicCADomain()
	addr, err := netip.ParseAddr(name)
	isIP := err == nil
	name = strings.TrimPrefix(name, "*.")
	switch {
	case ca == "":
	case isIP && isReservedAddr(addr):
		return "a public CA does not certify private or reserved addresses"
	case !isIP && !isPublicDomainName(name):
		return "a public CA certifies only host names under a public top-level domain"
	case ca != letsEncryptDomain:
	case isIP && is.Profile != "shortlived":
		return `Let's Encrypt certifies IP addresses only with "profile shortlived"`
	case strings.Count(name, ".") >= maxLetsEncryptLabels:
		return fmt.Sprintf("Let's Encrypt allows at most %d labels in a name", maxLetsEncryptLabels)
	}
	return ""
}

func isReservedAddr(addr netip.Addr) bool {
	inReservedPrefix := slices.ContainsFunc(reservedPrefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
	return inReservedPrefix || addr.IsPrivate() || !addr.IsGlobalUnicast()
}

// isPublicDomainName reports whether name is a valid host name below a suffix that ICANN has delegated.
func isPublicDomainName(name string) bool {
	for label := range strings.SplitSeq(name, ".") {
		if strings.HasPrefix(label, "-") || strings.HasSuffix(label, "-") {
			return false
		}
	}
	if strings.HasSuffix(name, ".arpa") || strings.HasSuffix(name, ".onion") { // in the list of public suffixes, but not for hosts in the DNS
		return false
	}
	suffix, isICANN := publicsuffix.PublicSuffix(name)
	if isICANN {
		return name != suffix
	}
	return strings.Contains(suffix, ".") // a private suffix such as github.io, as opposed to an unknown top-level domain
}

// maxNames returns how many names the issuer and its fallback allow in one certificate.
func (is *ACMEIssuer) maxNames() int {
	for ; is != nil; is = is.Fallback {
		if is.Profile == "shortlived" || is.Profile == "tlsserver" {
			return maxNamesInSmallProfiles
		}
	}
	return maxACMENames
}

// splitNames divides sorted names into sorted groups of at most limit. IP addresses go into the first group, whose
// certificate is the one for clients that send no SNI name.
func splitNames(names []string, limit int) (groups [][]string) {
	var addrs, hosts []string
	for _, name := range names {
		if _, err := netip.ParseAddr(name); err == nil {
			addrs = append(addrs, name)
		} else {
			hosts = append(hosts, name)
		}
	}
	for group := range slices.Chunk(append(addrs, hosts...), limit) {
		groups = append(groups, slices.Sorted(slices.Values(group)))
	}
	return groups
}
