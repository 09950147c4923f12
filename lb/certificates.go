package lb

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// Certificate describes a server certificate of the active configuration.
type Certificate struct {
	File      string                  // as written in ssl_certificate
	Leaf      *x509.Certificate       // nil while a managed certificate is pending
	ACME      *config.ACMECertificate // nil unless weir orders the certificate
	LastError string                  // why the last reload of the certificate files failed
}

// Certificates returns the certificates of the active configuration in order, those from ACME first. It omits files whose names
// contain variables.
func (b *Balancer) Certificates() (list []Certificate) {
	g := b.currentGen.Load()
	if g == nil {
		return nil
	}
	size := len(g.conf.ACMECertificates) + len(g.certificates.certSlots)
	list = slices.Grow(list, size)
	seen := make(map[[2]string]bool, size)
	for _, order := range g.conf.ACMECertificates {
		c := Certificate{File: config.ManagedCertPrefix + order.ID, ACME: order}
		if installed := b.managedCerts.Certificate(order.ID); installed != nil {
			c.Leaf = installed.Leaf
		}
		seen[[2]string{c.File}] = true
		list = append(list, c)
	}
	for _, s := range g.certificates.certSlots {
		c := Certificate{File: s.Name(), Leaf: s.Leaf(), LastError: s.LastError()}
		key := [2]string{c.File}
		if c.File == "data:" {
			key[1] = string(c.Leaf.Signature)
		}
		if !seen[key] {
			seen[key] = true
			list = append(list, c)
		}
	}
	return list
}

// FileKeyPairs returns the certificates, with their keys, that the active configuration has loaded from files or inline data.
func (b *Balancer) FileKeyPairs() (list []*tls.Certificate) {
	g := b.currentGen.Load()
	if g == nil {
		return nil
	}
	for _, s := range g.certificates.certSlots {
		if _, managed := config.ManagedCertificateID(s.Name()); !managed {
			list = append(list, s.Certificate())
		}
	}
	return list
}

// ManagedCertificates returns the certificates that servers select with "managed:ID".
func (b *Balancer) ManagedCertificates() *tlsconfig.ManagedStore { return b.managedCerts }

// certificateList holds a generation's server certificates.
type certificateList struct {
	certSlots []*tlsconfig.Slot
	watcher   *tlsconfig.Watcher // nil without certificate files
	parsed    tlsconfig.ParsedKeyPairs
}

// watchCertificates starts watching the certificate files of g, and stops watching those of the previous generation. A
// nil g only stops.
func (b *Balancer) watchCertificates(g *generation) {
	ctx, cancel := context.WithCancel(context.Background())
	if stopPrevious := b.stopCertWatcher.Swap(&cancel); stopPrevious != nil {
		(*stopPrevious)()
	}
	if g != nil && g.certificates.watcher != nil {
		go b.options.Tasks.Loop(ctx.Done(), "certificate file watcher", func() { g.certificates.watcher.Run(ctx, b.options.Log) })
	}
}
