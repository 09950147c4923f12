package ingress

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

// aliasName is an argument of nginx's server_name. ".example.com" becomes two.
func aliasName(text string) (string, error) {
	if pattern, isRegex := strings.CutPrefix(text, "~"); isRegex {
		return text, checkAliasPattern(pattern)
	}
	text = ascii.ToLower(text)
	if name, ok := strings.CutPrefix(text, "."); ok && kube.IsName(name) {
		return name + " *" + text, nil
	}
	if name, ok := strings.CutSuffix(text, ".*"); ok && kube.IsName(name) {
		return "~^" + regexp.QuoteMeta(name) + `\..`, nil
	}
	return hostName(text)
}

// checkAliasPattern accepts only cheap expressions, because the requests for all unknown hosts run them.
func checkAliasPattern(pattern string) error {
	if _, err := regex(pattern); err != nil {
		return errors.New(messageOf(err))
	}
	if pattern == "" || strings.Contains(pattern, " ") {
		return errors.New("it must be one regular expression")
	}
	if _, err := regexp.Compile(pattern); err != nil || namedGroup.MatchString(pattern) || isLargeRegex(pattern) {
		return errors.New("it must have no named group, lookaround, backreference or large counted repetition")
	}
	return nil
}

// parentDomains yields "b.c" and "c" for "a.b.c".
func parentDomains(name string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		for i := range len(name) {
			if name[i] == '.' && !yield(name[i+1:]) {
				return
			}
		}
	}
}

// assignAliases gives the aliases of each Ingress to the first of its hosts.
func (m *merger) assignAliases() {
	hasWildcardHost := map[string]bool{} // by domain
	for _, h := range m.hosts {
		if h.isWildcard() {
			for domain := range parentDomains(h.name) {
				hasWildcardHost[domain] = true
			}
		}
	}
	assigned := map[*ingress]*host{}
	for _, h := range m.hosts {
		switch in, v := h.first("server-alias"); {
		case in == nil || h.name == "":
		case assigned[in] != nil:
			m.report(in, v.name, Warning, "the aliases go only to the host %s", assigned[in].name)
		default:
			assigned[in] = h
			m.reportShadowed(h, in, v)
			m.addAliases(h, in, v, hasWildcardHost)
		}
	}
}

func (m *merger) addAliases(h *host, in *ingress, v value, hasWildcardHost map[string]bool) {
	_, acme := h.first("weir/acme")
	for _, name := range v.words() {
		domain, isWildcard := strings.CutPrefix(name, "*.")
		switch {
		case name[0] == '~' && m.ExclusiveHosts:
			m.report(in, v.name, Warning, "%.80q is left out: with --exclusive-hosts, an alias must end in a fixed domain", name)
		case !m.claimName(h, name, in, v):
		case name[0] == '~':
			h.regexAliases = append(h.regexAliases, name)
		case isWildcard && (hasWildcardHost[domain] || acme.isSet()): // nginx's wildcard would displace that host, or be ordered from the CA
			h.regexAliases = append(h.regexAliases, "~."+regexp.QuoteMeta(name[1:])+"$")
		default:
			h.aliases = append(h.aliases, name)
		}
	}
}

func (h *host) isWildcard() bool { return strings.HasPrefix(h.name, "*") }

// subdomainAssignment sets $subdomain for a wildcard host whose annotations use it.
func (m *merger) subdomainAssignment(h *host) directives {
	if !h.isWildcard() || !slices.ContainsFunc(h.ingresses, func(in *ingress) bool { return in.usesSubdomain }) {
		return nil
	}
	d := definition{name: "$k8s_first_label"}
	d.content.addMap(defaultsPos, "$host", d.name, "~^([^.]+)", "$1")
	m.definitions.add(d)
	return one(defaultsPos, "set", "$subdomain", d.name)
}

// usesVariable reports whether text may refer to a variable.
func usesVariable(text, name string) bool {
	return strings.Contains(text, "$"+name) || strings.Contains(text, "${"+name)
}
