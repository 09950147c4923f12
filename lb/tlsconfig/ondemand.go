package tlsconfig

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// OnDemandSource supplies the certificates of servers with acme_on_demand. name is the client's SNI name in lower case.
type OnDemandSource interface {
	// Stored returns the certificate for a name, which may have expired, or nil. It does not block.
	Stored(conf *config.OnDemand, name string) *tls.Certificate
	// Obtain has a certificate ordered if the name is approved, and waits for it for at most conf.Wait.
	Obtain(ctx context.Context, conf *config.OnDemand, name string) (*tls.Certificate, error)
}

// SetOnDemandSource sets the source of all servers that use m.
func (m *ManagedStore) SetOnDemandSource(source OnDemandSource) { m.onDemandSource.Store(&source) }

// onDemandCertificates selects the certificate of a server with acme_on_demand.
type onDemandCertificates struct {
	conf         *config.OnDemand
	own          *certificateSet // nil if the server has no ssl_certificate
	managedCerts *ManagedStore
}

// source returns nil if hello cannot get an on-demand certificate.
func (d *onDemandCertificates) source(hello *tls.ClientHelloInfo) OnDemandSource {
	if hello.ServerName == "" || isACMEChallenge(hello) || d.managedCerts == nil {
		return nil
	}
	if source := d.managedCerts.onDemandSource.Load(); source != nil {
		return *source
	}
	return nil
}

// ownCertificate returns what the server would present without acme_on_demand, and whether that covers the client's SNI name.
func (d *onDemandCertificates) ownCertificate(hello *tls.ClientHelloInfo) (c *tls.Certificate, covers bool) {
	if d.own == nil {
		return nil, false
	}
	c, _ = d.own.getCertificate(hello) // it fails only while the certificate is pending
	return c, c != nil && c.Leaf.VerifyHostname(hello.ServerName) == nil
}

// available returns the best certificate for hello that needs no order, or nil.
func (d *onDemandCertificates) available(hello *tls.ClientHelloInfo) *tls.Certificate {
	c, _ := d.find(hello)
	return c
}

// find is available, and also returns the source if an order may yield a better certificate.
func (d *onDemandCertificates) find(hello *tls.ClientHelloInfo) (*tls.Certificate, OnDemandSource) {
	own, covers := d.ownCertificate(hello)
	source := d.source(hello)
	if covers || source == nil {
		return own, nil
	}
	switch stored := source.Stored(d.conf, ascii.ToLower(hello.ServerName)); {
	case stored == nil:
		return own, source
	case time.Now().After(stored.Leaf.NotAfter):
		return stored, source
	default:
		return stored, nil
	}
}

// getCertificate implements tls.Config.GetCertificate. Without a certificate or an error, the client gets the alert unrecognized_name.
func (d *onDemandCertificates) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	available, source := d.find(hello)
	if source == nil {
		return available, nil
	}
	obtained, err := source.Obtain(hello.Context(), d.conf, ascii.ToLower(hello.ServerName))
	if err != nil && available != nil {
		return available, nil
	}
	return obtained, err
}
