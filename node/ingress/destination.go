package ingress

import (
	"errors"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// forbiddenNetworks holds the addresses that no Ingress may reach: those of the controller's own pod, where its API listens, and
// those of its node and its cloud's metadata service.
var forbiddenNetworks = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),
	netip.MustParsePrefix("127.0.0.0/8"),
	netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("100.100.100.200/32"), // Alibaba Cloud's metadata
	netip.MustParsePrefix("255.255.255.255/32"), // geo takes a Unix socket, or an address with a zone, for this
	netip.MustParsePrefix("::/127"),
	netip.MustParsePrefix("fe80::/10"),
	netip.MustParsePrefix("fd00:ec2::/32"), // AWS's metadata
	netip.MustParsePrefix("fd20:ce::/32"),  // Google Cloud's metadata
}

// IsAllowedDestination reports whether an Ingress may send requests to an address.
func IsAllowedDestination(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	return !slices.ContainsFunc(forbiddenNetworks, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// allowedDestinationVariable is IsAllowedDestination for the address of each attempt, which may come from DNS or a variable.
const allowedDestinationVariable = "$k8s_is_allowed_destination"

// destinationCheck defines allowedDestinationVariable.
func destinationCheck() (list directives) {
	at := defaultsPos
	networks := one(at, "volatile")
	networks.add(at, "default", "1")
	for _, p := range forbiddenNetworks {
		networks.add(at, p.String(), "0")
	}
	list.addBlock(at, networks, "geo", "$upstream_last_addr", allowedDestinationVariable)
	return list
}

// checkHost rejects a host that is certainly forbidden, or that could be the name of an upstream. Others are checked when they are used.
func checkHost(host string) error {
	host = strings.TrimSuffix(ascii.ToLower(strings.Trim(host, "[]")), ".")
	addr, err := netip.ParseAddr(host)
	switch {
	case (err == nil && !IsAllowedDestination(addr)) || host == "localhost" || strings.HasSuffix(host, ".localhost"):
		return errors.New("loopback, link-local and metadata addresses are not allowed")
	case host == "", host == "unix", strings.Contains(host, ".."), strings.Contains(host, "_") && !strings.Contains(host, "$"):
		return errors.New("it has no valid host name")
	}
	return nil
}

var urlPattern = regexp.MustCompile(`^((?:https?|\$scheme)://)([^/?#@ ]*?)((?:[/?]|\$request_uri\b)[^ ]*)?$`)

// splitURL returns the host of a URL with variables, without the port, and what follows the port.
func splitURL(text string) (host, rest string) {
	parts := urlPattern.FindStringSubmatch(text)
	if parts == nil {
		return "", ""
	}
	if host, _, err := net.SplitHostPort(parts[2]); err == nil && !strings.HasPrefix(parts[2], "[") {
		return host, parts[3]
	}
	return parts[2], parts[3]
}

// anyURL is an HTTP or HTTPS URL with variables. It gets a path if it has none, or a subrequest would send its own.
func anyURL(text string) (string, error) {
	host, rest := splitURL(text)
	if host == "" {
		return "", errors.New("it must be a URL that begins with http:// or https://, without a user name")
	}
	if rest == "" {
		text += "/"
	}
	return template(text)
}

// outgoingURL is anyURL for a destination that an Ingress may reach.
func outgoingURL(text string) (string, error) {
	text, err := anyURL(text)
	if err != nil {
		return "", err
	}
	host, _ := splitURL(text)
	if withoutPort, _, err := net.SplitHostPort(host); err == nil {
		host = withoutPort
	}
	return text, checkHost(host)
}
