package front

import (
	"crypto/tls"
	"time"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/site"
)

// certificateError is a failure to load a certificate during a handshake.
type certificateError struct{ error }

// findCertificate selects a certificate during the handshake. Only connection-level variables are available.
func (c *conn) findCertificate(s *site.Server, hello *tls.ClientHelloInfo, helloInfo *cert.Hello) (*tls.Certificate, error) {
	x := c.front.getExchange()
	defer c.front.putExchange(x)
	r := &x.r
	info := c.Info // a copy, because the TLS information is still incomplete
	info.TLS = client.HelloInfo{ServerName: hello.ServerName, Hello: helloInfo}
	r.Reset(&info, s.DefaultLocation.Generation.Slots)
	r.Start, r.ServerName, r.Location, r.Log = time.Now(), s.Name, s.DefaultLocation, s.DefaultLocation.Log
	found, err := s.Certificates.Find(r, hello)
	if err != nil {
		return nil, certificateError{err}
	}
	helloInfo.SetServerCertificate(found)
	return found, nil
}
