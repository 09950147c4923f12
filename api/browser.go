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
	"github.com/weir-lb/weir/node/admin"
)

// rejectCrossSiteWrite returns an error for a write request that may come from another site's page (CSRF or DNS
// rebinding).
func (s *Server) rejectCrossSiteWrite(r *http.Request, client lb.AdminClient, write bool) error {
	if s.origins.Check(r) != nil {
		return errorf(http.StatusForbidden, "CrossOrigin", "cross-origin write refused: the request comes from a page of another site (CSRF protection)")
	}
	if !write || isRead(r) || !hasFetchHeaders(r) { // browsers send Origin with every write
		return nil
	}
	return s.rejectUnknownHost(r, client)
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

func hasFetchHeaders(r *http.Request) bool {
	return r.Header["Origin"] != nil || r.Header["Sec-Fetch-Site"] != nil
}

// rejectUnknownHost returns an error unless the client has logged in or has used one of this server's names. In a DNS
// rebinding attack, the attacker's host name resolves to this address, so the request looks same-origin and only the
// Host header reveals the attack.
func (s *Server) rejectUnknownHost(r *http.Request, client lb.AdminClient) error {
	if client.Authenticated || client.HostInServerName {
		return nil
	}
	host := strings.TrimSuffix(ascii.ToLower((&url.URL{Host: r.Host}).Hostname()), ".")
	if s.isLocalOrNodeHost(host) {
		return nil
	}
	return errorf(http.StatusForbidden, "UnknownHost", `request from a browser refused: host %q is not a name of this server (DNS rebinding protection); `+
		`add it to "server_name", use the IP address, or require a login with "auth_basic"`, host)
}

// checkPrivilegedRead returns an error for a read that may come from another site's page.
func (s *Server) checkPrivilegedRead(r *http.Request, client lb.AdminClient) error {
	// A same-origin GET over plain HTTP has neither Origin nor Sec-Fetch-Site. A script can replace User-Agent in some
	// browsers, but cannot remove Accept-Language.
	isBrowser := hasFetchHeaders(r) || r.Header["Accept-Language"] != nil || strings.HasPrefix(r.UserAgent(), "Mozilla/")
	if !isRead(r) || !isBrowser {
		return nil
	}
	return s.rejectUnknownHost(r, client)
}

// isLocalOrNodeHost reports whether host is an IP address, localhost, or the name of this machine or of a node.
func (s *Server) isLocalOrNodeHost(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
		return true
	}
	if name, err := os.Hostname(); err == nil {
		if short, _, _ := strings.Cut(name, "."); ascii.EqualFold(host, name) || ascii.EqualFold(host, short) {
			return true
		}
	}
	a := s.adminService.Load()
	return a != nil && slices.ContainsFunc(a.Env.Nodes(), func(m admin.Node) bool { return m.Name != "" && ascii.EqualFold(host, m.Name) })
}
