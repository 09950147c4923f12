package httpserver

import (
	"crypto/tls"
	"time"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/tlsconfig"
)

// certificateLoadError is a failure to load a certificate during a handshake.
type certificateLoadError struct{ error }

// findCertificate selects a certificate during the TLS handshake, for an ssl_certificate with variables. Only
// connection-level variables are available.
func (c *conn) findCertificate(s *site.Server, hello *tls.ClientHelloInfo, helloInfo *tlsconfig.ClientHello) (*tls.Certificate, error) {
	x := c.front.getExchange()
	defer c.front.putExchange(x)
	r := &x.r
	info := c.ConnInfo // copy, because the handshake is not finished and info.TLS gets temporary values
	info.TLS = client.ClientHelloVars{ServerName: hello.ServerName, Hello: helloInfo}
	r.Reset(&info, s.DefaultLocation.Generation.NumVariableSlots)
	r.Start = time.Now()
	r.ServerName = s.Name
	r.Location = s.DefaultLocation
	r.Log = s.DefaultLocation.Log.ForClient(info.Remote)
	found, err := s.DynamicCertificates.Find(r, hello)
	if err != nil {
		return nil, certificateLoadError{err}
	}
	helloInfo.SetServerCertificate(found)
	return found, nil
}
