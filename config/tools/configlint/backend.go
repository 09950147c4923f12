package configlint

import (
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

var urlParts = regexp.MustCompile(`(?s)^(?:[^/]*://)?(unix:[^:]*:?|.*?)((?:[/?]|\$\{?(?:request_|document_)?uri\b).*)?$`)

// splitURL splits the argument of proxy_pass, which may have variables, into the host with its port, and the URI.
func splitURL(url string) (address, uri string) {
	m := urlParts.FindStringSubmatch(url)
	return m[1], m[2]
}

// variableBackend returns the host in the block's proxy_pass or similar directive if that has variables, or else "".
func (b *block) variableBackend() string {
	p := b.ownProxy()
	if p == nil || !p.Vars || p.Kind == config.KindTunnel {
		return ""
	}
	address, _ := splitURL(b.expand(p.URL.Value))
	if strings.HasPrefix(address, "unix:") || strings.HasPrefix(address, "[") {
		return ""
	}
	host, _, _ := strings.Cut(address, ":")
	return host
}

var clientVariable = regexp.MustCompile(`^\$((arg|http|cookie)_|args$|query_string$)`)

func checkClientChoosesBackend(l *linter) {
	isDefault := defaultServers(l.http)
	for _, b := range l.blocks {
		host := b.variableBackend()
		if host == "" || config.VariableReference.FindString(host) != host {
			continue
		}
		name := variableName(host)
		isValidated := b.tested[name] || b.parent.tested[name] || len(b.UpstreamSettings().Allow) > 0
		if isValidated || b.Internal || b.restriction() != "" {
			continue
		}
		isFromClient := clientVariable.MatchString(name) || b.capturesAnyHost(name)
		if name == "$host" { // other servers get only requests for their names
			isFromClient = isDefault[b.server]
		}
		if isFromClient {
			l.report(b.scope, b.Proxy.Pos, "clients choose the backend through "+host+", so they can reach internal services (SSRF)",
				`take the backend from a "map" that lists the allowed ones`)
		}
	}
}

// capturesAnyHost reports whether a variable is a capture of the location that can be an IP address.
func (b *block) capturesAnyHost(name string) bool {
	if !b.isRegex() || b.rewrites {
		return false
	}
	p := compilePattern(b.regex())
	if p == nil {
		return false
	}
	example, _ := p.exampleWithCapture(name, "192.0.2.1")
	return example != ""
}

// defaultServers returns the servers that get the requests for unknown host names.
func defaultServers(h *config.HTTP) map[*config.Server]bool {
	byAddress := map[string]*config.Server{}
	for _, s := range h.Servers {
		for _, listen := range s.Listens {
			if listen.DefaultServer || byAddress[listen.Key()] == nil {
				byAddress[listen.Key()] = s
			}
		}
	}
	servers := map[*config.Server]bool{}
	for _, s := range byAddress {
		servers[s] = true
	}
	return servers
}

func checkMissingResolver(l *linter) {
	isUpstream := map[string]bool{}
	for _, u := range l.http.Upstreams {
		isUpstream[ascii.ToLower(u.Name)] = true
	}
	for _, b := range l.blocks {
		if b.Proxy != nil { // without variables, it defines an upstream for its host
			isUpstream[ascii.ToLower(b.Proxy.Host)] = true
		}
	}
	for _, b := range l.blocks {
		host := b.variableBackend()
		_, notIP := netip.ParseAddr(host)
		isHostName := host != "" && notIP != nil && !strings.Contains(host, "$")
		if isHostName && b.Resolver == nil && !isUpstream[ascii.ToLower(host)] {
			l.report(b.scope, b.Proxy.Pos,
				fmt.Sprintf(`%q with a variable needs a "resolver" to look up %s, so every request gets 502`, b.Proxy.Kind.DirectiveName("pass"), host),
				`add "resolver" with the address of your DNS server, or define "upstream `+host+`"`)
		}
	}
}
