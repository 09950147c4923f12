package front

import (
	"crypto/tls"
	"errors"
	"io"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/wire"
)

// handshake performs the TLS handshake, selecting the server by SNI.
func (c *conn) handshake() (err error) {
	c.plainOnTLSPort, err = c.StartTLS(&client.HandshakeOptions{
		Timeout: c.address.Default.Conf.ClientHeaderTimeout, Bind: c.bindCurrent, SelectServer: c.selectTLSServer,
		NeedsClientHello: func() bool { return c.address.RecordClientHello },
		Verify: func(state *tls.ConnectionState) cert.Verification {
			if c.sni == nil {
				c.sni = c.address.Default
			}
			return c.sni.TLS.Verify(state)
		},
	})
	return err
}

// selectTLSServer returns the TLS configuration for the client's SNI name.
func (c *conn) selectTLSServer(hello *tls.ClientHelloInfo, helloInfo *cert.Hello) *cert.Server {
	s, _, err := c.address.ServerForSNI(normalizeSNI(hello.ServerName))
	c.sni = s
	if err != nil {
		return s.TLS.WithCertificate(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, certificateError{err} })
	}
	t := s.TLS
	if c.address.HTTP2 || s.Conf.HTTP2.On {
		t = s.TLSWithHTTP2
	}
	if s.Certificates != nil {
		return t.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.findCertificate(s, hello, helloInfo)
		})
	}
	if helloInfo != nil {
		helloInfo.SetServerCertificate(t.CertificateFor(hello))
	}
	return t
}

// normalizeSNI returns the normalized host in an SNI name, or nil if it is empty or invalid.
func normalizeSNI(name string) []byte {
	if host, _, ok := http1.NormalizeHost(nil, []byte(name)); ok && name != "" {
		return host
	}
	return nil
}

// sniName returns the normalized SNI name of the connection, or nil.
func (c *conn) sniName() []byte {
	if c.Info.TLS == nil {
		return nil
	}
	name, _ := c.Info.TLS.Value("server_name")
	return normalizeSNI(name)
}

// statusHTTPToHTTPS is the status for a plaintext request on a TLS port.
const statusHTTPToHTTPS = 497

// isMisdirected reports whether a request must be rejected because its server verifies client certificates but the
// handshake was with another server. If SNI matched no server, the default server did the handshake; a client without a
// certificate is then treated as if the request's server had asked for one and got none.
func (x *exchange) isMisdirected() bool {
	s := x.sni
	if s == nil || s == x.srv || !x.srv.VerifiesClients() {
		return false
	}
	_, named, err := x.address.ServerForSNI(x.c.sniName())
	if err != nil {
		return true
	}
	if info, ok := x.c.Info.TLS.(*cert.Info); ok && !named {
		v := &info.Verification
		return v.Present && (v.Code != 0 || !s.TLS.SameCAs(x.srv.TLS))
	}
	return s.Conf.Pos != x.srv.Conf.Pos || !s.TLS.SameClientAuth(x.srv.TLS) // otherwise it is the same server block in another generation
}

// checkTLS returns the error status for plaintext on a TLS port or a failed client certificate check, or 0.
func (x *exchange) checkTLS() int {
	r := &x.r
	if x.c.plainOnTLSPort {
		r.LogError(errorlog.Info, "client sent plain HTTP request to HTTPS port while reading client request headers")
		r.Response.Close = true
		return statusHTTPToHTTPS
	}
	info, ok := x.c.Info.TLS.(*cert.Info)
	if !ok || !x.srv.VerifiesClients() {
		return 0
	}
	v := info.Verification
	if !v.Present && x.srv.Conf.TLS.VerifyClient == config.VerifyOn { // the handshake's server may not have requested one
		v.Status = cert.StatusNoCert
	}
	if v.Status == 0 {
		return 0
	}
	r.LogError(errorlog.Info, v.LogText()+" while reading client request headers")
	r.Response.Close = true
	return v.Status
}

// logHandshakeError logs a failed TLS handshake. Client disconnects are logged only at info level.
func (c *conn) logHandshakeError(err error) {
	var missing certificateError
	switch {
	case errors.As(err, &missing):
		c.logf(errorlog.Error, "%v while SSL handshaking", err)
	case errors.Is(err, wire.ErrInterrupted): // closed as an idle connection before the handshake began
	case errors.Is(err, io.EOF):
		c.logf(errorlog.Info, "peer closed connection in SSL handshake while SSL handshaking")
	case errors.Is(err, wire.ErrTimeout):
		c.logf(errorlog.Info, "client timed out (110: Connection timed out) while SSL handshaking")
	default:
		level := errorlog.Info
		if strings.Contains(err.Error(), "internal error") {
			level = errorlog.Crit
		}
		c.logf(level, "SSL_do_handshake() failed (%v) while SSL handshaking", err)
	}
}
