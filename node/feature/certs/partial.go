package certs

import (
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/store"
)

// A partial certificate lacks names that the CA could not validate. It has the ID of the complete one. Its document retains the
// earlier certificates for the missing names.

// retainedPair is the stored form of a retained certificate.
type retainedPair struct {
	keyPair
	IssuerURI string `json:"issuer,omitempty"` // empty if weir has not ordered it
}

// RetainedCertificate is an earlier certificate that is still served for names that its successor lacks.
type RetainedCertificate struct {
	Certificate
	IssuerURI string // the directory of its ACME CA; empty if it is from a file
}

// IsValidFor reports whether a certificate that is not revoked has one of the names of an ACME certificate, which may be a wildcard.
// It ignores the validity period.
func IsValidFor(s *store.Store, leaf *x509.Certificate, name string) bool {
	covers := leaf.VerifyHostname(name) == nil
	if strings.HasPrefix(name, "*.") {
		covers = slices.ContainsFunc(leaf.DNSNames, func(own string) bool { return ascii.EqualFold(own, name) })
	}
	return covers && !isRevoked(s, leaf)
}

// PartialCertificate is a new certificate that lacks some of its names.
type PartialCertificate struct {
	Chain, Key        []byte // PEM
	MissingNames      []string
	ReplacedIssuerURI string // the CA of the stored certificate, if there is one
}

// PutPartialCertificate is PutCertificate for a partial certificate. For each missing name, it retains the one that is served now.
func PutPartialCertificate(s *store.Store, id string, c PartialCertificate) (store.Write, error) {
	pair, err := newKeyPair(c.Chain, c.Key)
	if err != nil {
		return store.Write{}, err
	}
	replaced, _, err := keyPairDocument(id).Read(s)
	if err != nil {
		return store.Write{}, err
	}
	candidates := append(replaced.Retained, retainedPair{keyPair: replaced.keyPair, IssuerURI: c.ReplacedIssuerURI})
	previous, _, _ := previousDocument(id).Read(s) // no node serves an unreadable one
	for _, pair := range previous.KeyPairs {
		candidates = append(candidates, retainedPair{keyPair: pair})
	}
	stored := storedCertificate{keyPair: pair, MissingNames: c.MissingNames}
	for _, name := range c.MissingNames {
		if best := findLatestFor(s, candidates, name); best != nil && !slices.Contains(stored.Retained, *best) {
			stored.Retained = append(stored.Retained, *best)
		}
	}
	return keyPairDocument(id).Put(&stored), nil
}

// findLatestFor returns the certificate for a name that expires last, or nil if none is valid.
func findLatestFor(s *store.Store, list []retainedPair, name string) (best *retainedPair) {
	latest := time.Now()
	for i := range list {
		if leaf, err := list[i].leaf(); err == nil && leaf.NotAfter.After(latest) && IsValidFor(s, leaf, name) {
			best = &list[i]
			latest = leaf.NotAfter
		}
	}
	return best
}

// RevocableRetained returns the retained certificates that are revoked together with c: the unexpired ones that weir has ordered.
func (c *Certificate) RevocableRetained() []RetainedCertificate {
	return slices.DeleteFunc(slices.Clone(c.Retained), func(r RetainedCertificate) bool {
		return r.IssuerURI == "" || time.Now().After(r.Leaf.NotAfter)
	})
}

// install installs a stored certificate with those that it retains.
func (d *storedCertificate) install(managed *tlsconfig.ManagedStore, id string) error {
	partial := &tlsconfig.Partial{MissingNames: d.MissingNames}
	for _, pair := range d.Retained {
		c, err := managed.ParseKeyPair([]byte(pair.Chain), []byte(pair.Key))
		if err != nil {
			return err
		}
		partial.Retained = append(partial.Retained, c)
	}
	return managed.InstallPartial(id, []byte(d.Chain), []byte(d.Key), partial)
}
