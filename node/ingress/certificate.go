package ingress

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

// Each host with TLS selects a managed certificate of its own, so that the Secret behind it can appear, change or be replaced by
// another without a reload.

const defaultCertificateID = config.SecretCertPrefix + "default"

// certificateRequest is the name that a certificate must cover, its host, and the Ingresses that may supply it.
type certificateRequest struct {
	name    string
	host    *host
	sources []*ingress
}

// certificateSources returns the Ingresses with TLS that may supply the certificate for a name of a host. If the host has none, or the
// name is another, those of the matching wildcard host follow. A closed Ingress keeps its certificate, so that clients see the 503.
func (m *merger) certificateSources(h *host, name string) (sources []*ingress) {
	if name == "" {
		return nil
	}
	for _, in := range h.ingresses {
		if len(in.object.Spec.TLS) > 0 {
			sources = append(sources, in)
		}
	}
	_, parent, _ := strings.Cut(name, ".")
	wildcard := m.hostsByName["*."+parent]
	if wildcard == nil || (len(sources) > 0 && name == h.name) {
		return sources
	}
	first := h.ingresses[0]
	for _, in := range wildcard.ingresses {
		switch {
		case len(in.object.Spec.TLS) == 0:
		case first.mayUseNamespace(in.ref.Namespace):
			sources = append(sources, in)
		case len(sources) == 0:
			m.report(first, name, Different, "it does not get the TLS of *.%s in another namespace; the key %q allows that", parent, crossNamespaceKey)
		}
	}
	return sources
}

// hasTLS reports whether a host asks for TLS. That does not depend on the Secrets, so that they can change without a reload.
func (m *merger) hasTLS(h *host) bool {
	hasACME := slices.ContainsFunc(h.ingresses, func(in *ingress) bool { return in.values["weir/acme"].isTrue() })
	return (hasACME && h.name != "") || len(m.certificateSources(h, h.name)) > 0
}

func (m *merger) certificateDirectives(h *host, name string, at config.Pos) directives {
	if _, v := h.first("weir/acme"); v.isSet() && name != "" && name[0] != '*' {
		return one(v.pos, "ssl_certificate", "auto")
	}
	id := defaultCertificateID
	if sources := m.certificateSources(h, name); len(sources) > 0 {
		const maxNameLength = 200
		id = config.SecretCertPrefix + "host." + strings.Replace(name, "*", "_", 1)
		if len(name) > maxNameLength {
			id = config.SecretCertPrefix + "hash." + shortHash(name)
		}
		m.certificates[id] = certificateRequest{name: name, host: h, sources: sources}
	}
	return one(at, "ssl_certificate", config.ManagedCertPrefix+id)
}

// keyPairCache parses each revision of a Secret once.
type keyPairCache struct {
	parse             func(chain, key []byte) (*tls.Certificate, error)
	previous, current map[*kube.Secret]keyPair
	byIngress         map[*ingress]map[string]*tls.Certificate // of the current translation
}

type keyPair struct {
	certificate *tls.Certificate
	err         error
}

// errAssumed stands for a Secret that manifests do not have.
var errAssumed = errors.New("not checked")

func (c *keyPairCache) get(l *lookup, ref kube.Ref) (*tls.Certificate, error) {
	secret, isAssumed := find(l, kube.Secrets, ref)
	switch {
	case secret == nil && isAssumed:
		return nil, errAssumed
	case secret == nil:
		return nil, fmt.Errorf("the Secret %s does not exist", ref)
	}
	pair, ok := c.current[secret]
	if !ok {
		pair, ok = c.previous[secret]
	}
	if !ok {
		pair.certificate, pair.err = c.parse(secret.Data["tls.crt"], secret.Data["tls.key"])
		if pair.err != nil { // the error may quote the key
			pair.err = fmt.Errorf(`the Secret %s has no matching certificate and key in "tls.crt" and "tls.key"`, ref)
		}
	}
	c.current[secret] = pair
	return pair.certificate, pair.err
}

// selectCertificates returns the certificates by ID. One is nil if the controller must make it up.
func (m *merger) selectCertificates(cache *keyPairCache) (all map[string]*tls.Certificate, defaultErr error) {
	cache.previous = cache.current
	cache.current = map[*kube.Secret]keyPair{}
	cache.byIngress = map[*ingress]map[string]*tls.Certificate{}
	var fallback *tls.Certificate
	if m.DefaultCertificate.Name != "" {
		fallback, defaultErr = cache.get(m.lookup, m.DefaultCertificate)
	}
	all = map[string]*tls.Certificate{defaultCertificateID: fallback}
	for id, request := range m.certificates {
		all[id] = fallback
		for _, in := range request.sources {
			if c := m.certificateFrom(in, request.name, cache); c != nil {
				all[id] = c
				m.reportCertificateDifferences(request, in, c)
				break
			}
		}
	}
	return all, defaultErr
}

// certificateFrom returns the certificate of the tls entry that lists name, or else of any entry that covers it.
func (m *merger) certificateFrom(in *ingress, name string, cache *keyPairCache) *tls.Certificate {
	for _, secret := range in.secretsByHost[name] {
		ref := kube.Ref{Namespace: in.ref.Namespace, Name: secret}
		switch c, err := cache.get(m.lookup, ref); {
		case err == nil && covers(c, name):
			return c
		case err == nil:
			m.report(in, name, Warning, "the certificate in the Secret %s does not cover the host", ref)
		case err != errAssumed:
			m.report(in, name, Warning, "%v", err)
		}
	}
	_, parent, _ := strings.Cut(name, ".")
	byName := cache.certificatesOf(m.lookup, in)
	return cmp.Or(byName[name], byName["*."+parent])
}

// indexSecrets fills secretsByHost.
func (in *ingress) indexSecrets() {
	for _, entry := range in.object.Spec.TLS {
		if entry.SecretName == "" {
			continue
		}
		if in.secretsByHost == nil {
			in.secretsByHost = map[string][]string{}
		}
		for _, host := range entry.Hosts {
			host = ascii.ToLower(host)
			in.secretsByHost[host] = append(in.secretsByHost[host], entry.SecretName)
		}
	}
}

// certificatesOf returns the certificates of an Ingress by the names that they have.
func (c *keyPairCache) certificatesOf(l *lookup, in *ingress) map[string]*tls.Certificate {
	if byName := c.byIngress[in]; byName != nil {
		return byName
	}
	byName := map[string]*tls.Certificate{}
	seen := map[string]bool{"": true}
	for _, entry := range in.object.Spec.TLS {
		if seen[entry.SecretName] {
			continue
		}
		seen[entry.SecretName] = true
		certificate, err := c.get(l, kube.Ref{Namespace: in.ref.Namespace, Name: entry.SecretName})
		if err != nil {
			continue
		}
		for _, name := range namesOf(certificate) {
			name = ascii.ToLower(name)
			byName[name] = cmp.Or(byName[name], certificate)
		}
	}
	c.byIngress[in] = byName
	return byName
}

func namesOf(c *tls.Certificate) []string {
	if len(c.Leaf.DNSNames) == 0 {
		return []string{c.Leaf.Subject.CommonName}
	}
	return c.Leaf.DNSNames
}

func covers(c *tls.Certificate, name string) bool {
	_, parent, _ := strings.Cut(name, ".")
	wildcard := "*." + parent
	return slices.ContainsFunc(namesOf(c), func(other string) bool { return ascii.EqualFold(other, name) || ascii.EqualFold(other, wildcard) })
}
