package ingress

import (
	"cmp"
	"strings"
)

// mayUse reports whether an Ingress may serve a name. With ExclusiveHosts, a name belongs to the namespace of the oldest Ingress that
// serves it: as a host, an alias or the source of a redirect, or through a wildcard.
func (m *merger) mayUse(name string, in *ingress) bool {
	if m.isFreeFor(name, in) {
		return true
	}
	m.report(in, cmp.Or(name, "*"), Warning, "the host belongs to another namespace, so its rules are ignored")
	return false
}

func (m *merger) isFreeFor(name string, in *ingress) bool {
	namespace, isOwned := m.namespaceByName[name]
	if _, parent, ok := strings.Cut(name, "."); ok && !isOwned {
		namespace, isOwned = m.namespaceByName["*."+parent]
	}
	for domain := range parentDomains(name) {
		if !isOwned {
			namespace, isOwned = m.namespaceByDomain[domain]
		}
	}
	return !isOwned || namespace == in.ref.Namespace
}

// reserveNames gives the names of a host to the namespace of in, which has just joined the host, unless they have an owner.
func (m *merger) reserveNames(h *host, in *ingress) {
	if !m.ExclusiveHosts {
		return
	}
	names := []string{h.name}
	if first, v := h.first("server-alias"); first == in && h.name != "" && !m.hasReservedAliases[in] {
		m.hasReservedAliases[in] = true
		names = append(names, v.words()...)
	}
	if first, name, _ := h.wwwRedirectSource(); first == in {
		names = append(names, name)
	}
	for _, name := range names {
		if !m.isFreeFor(name, in) {
			continue
		}
		m.namespaceByName[name] = in.ref.Namespace
		// A wildcard alias matches any number of labels. Nobody gets a whole top-level domain, though.
		if domain, ok := strings.CutPrefix(name, "*."); ok && name != h.name && strings.Contains(domain, ".") {
			m.namespaceByDomain[domain] = in.ref.Namespace
		}
	}
}

// claimName reserves a further name for a host, unless another has it.
func (m *merger) claimName(h *host, name string, in *ingress, v value) bool {
	other := m.hostsByName[name]
	switch {
	case other == h:
	case other != nil:
		m.report(in, v.name, Warning, "%s is already the name of another host", name)
	case !m.isFreeFor(name, in):
		m.report(in, v.name, Warning, "%s belongs to another namespace", name)
	default:
		m.hostsByName[name] = h
		return true
	}
	return false
}

// wwwRedirectSource returns the name that from-to-www-redirect redirects to the host. in is nil if there is none.
func (h *host) wwwRedirectSource() (in *ingress, name string, v value) {
	if h.name == "" || h.name[0] == '*' {
		return nil, "", v
	}
	in, v = h.first("from-to-www-redirect")
	if bare, ok := strings.CutPrefix(h.name, "www."); ok {
		return in, bare, v
	}
	return in, "www." + h.name, v
}
