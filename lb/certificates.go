package lb

import (
	"cmp"
	"crypto/x509"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// Certificate describes a server certificate.
type Certificate struct {
	File        string // as written in ssl_certificate
	Names       []string
	Issuer      string
	From, Until time.Time // validity period
}

// Certificates returns the certificates of the active configuration, one per file. It omits files whose names contain
// variables.
func (b *Balancer) Certificates() []Certificate {
	if g := b.current.Load(); g != nil {
		return g.certificates.list
	}
	return nil
}

// certificates lists a generation's certificates in configuration order.
type certificates struct {
	list []Certificate
	seen map[string]bool // keyed by file and signature
}

// add records a server's certificates; leaves[i] was loaded from names[i].
func (c *certificates) add(names []config.Text, leaves []*x509.Certificate) {
	for i, leaf := range leaves {
		file := names[i].Value
		if strings.HasPrefix(file, "data:") {
			file = "data:"
		}
		if key := file + "\n" + string(leaf.Signature); !c.seen[key] {
			if c.seen == nil {
				c.seen = map[string]bool{}
			}
			c.seen[key] = true
			entry := Certificate{File: file, Names: leaf.DNSNames, Issuer: cmp.Or(leaf.Issuer.CommonName, leaf.Issuer.String()), From: leaf.NotBefore, Until: leaf.NotAfter}
			if len(entry.Names) == 0 {
				entry.Names = []string{leaf.Subject.CommonName}
			}
			c.list = append(c.list, entry)
		}
	}
}
