package ingress

import (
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

// certificateRequest is the name that a certificate must cover, and the host whose Ingresses may supply it.
type certificateRequest struct {
	name string
	host *host
}

func (m *merger) certificateDirectives(h *host, name string, at config.Pos) directives {
	if _, v := h.first("weir/acme"); v.isSet() && name != "" && name[0] != '*' {
		return one(v.pos, "ssl_certificate", "auto")
	}
	id := defaultCertificateID
	hasSecret := func(in *ingress) bool { return len(in.object.Spec.TLS) > 0 }
	if name != "" && slices.ContainsFunc(h.ingresses, hasSecret) { // a closed Ingress keeps its certificate, so that clients see the 503
		const maxNameLength = 200
		id = config.SecretCertPrefix + "host." + strings.Replace(name, "*", "_", 1)
		if len(name) > maxNameLength {
			id = config.SecretCertPrefix + "hash." + shortHash(name)
		}
		m.certificates[id] = certificateRequest{name: name, host: h}
	}
	return one(at, "ssl_certificate", config.ManagedCertPrefix+id)
}

// keyPairCache parses each revision of a Secret once.
type keyPairCache struct {
	parse             func(chain, key []byte) (*tls.Certificate, error)
	previous, current map[*kube.Secret]keyPair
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
	var fallback *tls.Certificate
	if m.DefaultCertificate.Name != "" {
		fallback, defaultErr = cache.get(m.lookup, m.DefaultCertificate)
	}
	all = map[string]*tls.Certificate{defaultCertificateID: fallback}
	for id, request := range m.certificates {
		all[id] = fallback
		for _, in := range request.host.ingresses {
			if c := m.certificateFrom(in, request.name, cache); c != nil {
				all[id] = c
				break
			}
		}
	}
	return all, defaultErr
}

// certificateFrom returns the certificate of the tls entry that lists name, or else of any entry that covers it.
func (m *merger) certificateFrom(in *ingress, name string, cache *keyPairCache) *tls.Certificate {
	var other *tls.Certificate
	for _, entry := range in.object.Spec.TLS {
		if entry.SecretName == "" {
			continue
		}
		ref := kube.Ref{Namespace: in.ref.Namespace, Name: entry.SecretName}
		c, err := cache.get(m.lookup, ref)
		if err == nil && !covers(c, name) {
			err = fmt.Errorf("the certificate in the Secret %s does not cover the host", ref)
		}
		isListed := slices.ContainsFunc(entry.Hosts, func(host string) bool { return ascii.EqualFold(host, name) })
		switch {
		case err == nil && isListed:
			return c
		case err == nil && other == nil:
			other = c
		case err != nil && isListed && err != errAssumed:
			m.report(in, name, Warning, "%v", err)
		}
	}
	return other
}

func covers(c *tls.Certificate, name string) bool {
	if len(c.Leaf.DNSNames) == 0 {
		_, parent, _ := strings.Cut(name, ".")
		return ascii.EqualFold(c.Leaf.Subject.CommonName, name) || ascii.EqualFold(c.Leaf.Subject.CommonName, "*."+parent)
	}
	return c.Leaf.VerifyHostname(name) == nil
}
