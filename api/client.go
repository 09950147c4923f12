package api

import (
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/control"
)

// checkBrowser refuses a write that a page of another site may have sent through a visitor's browser.
func (s *Server) checkBrowser(origins *http.CrossOriginProtection, r *http.Request, write bool) *failure {
	if origins.Check(r) != nil {
		return fail(http.StatusForbidden, "CrossOrigin", "changes are refused to pages of other sites")
	}
	// DNS rebinding: such a page is same-origin if its own name resolves to this address, so only Host gives it away.
	// Browsers send Origin with every write.
	browser := r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil
	client := lb.AdminClientFrom(r.Context())
	if !write || !browser || r.Method == http.MethodGet || r.Method == http.MethodHead || client.Authenticated || client.HostInServerName {
		return nil
	}
	host := strings.TrimSuffix(ascii.ToLower((&url.URL{Host: r.Host}).Hostname()), ".")
	if s.isOwnHost(host) {
		return nil
	}
	return fail(http.StatusForbidden, "UnknownHost", `write from a browser refused: host %q is not a name of this server (DNS rebinding protection); `+
		`add it to "server_name", use the IP address, or require a login with "auth_basic"`, host)
}

// isOwnHost reports whether host is an IP address, localhost, or the name of this machine or of a node.
func (s *Server) isOwnHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
		return true
	}
	if name, err := os.Hostname(); err == nil {
		if short, _, _ := strings.Cut(name, "."); ascii.EqualFold(host, name) || ascii.EqualFold(host, short) {
			return true
		}
	}
	node := s.node.Load()
	return node != nil && slices.ContainsFunc((*node).Members(), func(m control.Member) bool { return m.Name != "" && ascii.EqualFold(host, m.Name) })
}

// actor describes the author of a change: the client's address, and its user name if weir has verified that.
func actor(r *http.Request) string {
	user := lb.AdminClientFrom(r.Context()).User
	if user == "" {
		return "api: " + r.RemoteAddr
	}
	// The history takes what follows " on " as the name of a node.
	return strings.ReplaceAll("api: "+user+" at ", " on ", ` on\x20`) + r.RemoteAddr
}
