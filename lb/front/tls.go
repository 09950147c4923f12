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

// handshake speaks TLS with the server that the client names.
func (c *conn) handshake() (err error) {
	c.misdirected, err = c.StartTLS(&client.Handshake{
		Within: c.address.Default.Conf.ClientHeaderTimeout, Place: c.place, Choose: c.choose,
		Notes: func() bool { return c.address.NotesHello },
		Verify: func(state *tls.ConnectionState) cert.Verification {
			if c.sni == nil {
				c.sni = c.address.Default
			}
			return c.sni.TLS.Verify(state)
		},
	})
	return err
}

// choose finds the server by the name that the client asks for.
func (c *conn) choose(hello *tls.ClientHelloInfo, offer *cert.Hello) *cert.Server {
	s, _, err := c.address.Named(serverName(hello.ServerName))
	c.sni = s
	if err != nil {
		return s.TLS.WithCertificate(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, certificateError{err} })
	}
	t := s.TLS
	if c.address.HTTP2 || s.Conf.HTTP2.On {
		t = s.ALPN
	}
	if s.Certificates != nil {
		return t.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) { return c.find(s, hello, offer) })
	}
	if offer != nil {
		offer.Shows(t.Shown(hello))
	}
	return t
}

// serverName is what the name in a handshake says of the host; nil: nothing.
func serverName(name string) []byte {
	if host, _, ok := http1.NormalizeHost(nil, []byte(name)); ok && name != "" {
		return host
	}
	return nil
}

// askedName is the name that the client asked for in its handshake; nil: none.
func (c *conn) askedName() []byte {
	if c.Info.TLS == nil {
		return nil
	}
	name, _ := c.Info.TLS.Value("server_name")
	return serverName(name)
}

// statusPlain answers a plain request on a port for TLS.
const statusPlain = 497

// misnamed tells whether a request must not reach its server, which asks for
// client certificates, because the handshake was one with another. Without a
// name that a server has the handshake is the default server's; then a client that has shown no
// certificate is as good as one that the server asked in vain.
func (x *exchange) misnamed() bool {
	s := x.sni
	if s == nil || s == x.srv || !x.srv.Verifies() {
		return false
	}
	_, named, err := x.address.Named(x.c.askedName())
	if err != nil {
		return true
	}
	if info, ok := x.c.Info.TLS.(*cert.Info); ok && !named {
		v := &info.Verification
		return v.Present && (v.Code != 0 || !s.TLS.SameAuthorities(x.srv.TLS))
	}
	return s.Conf.Pos != x.srv.Conf.Pos || !s.TLS.SameClients(x.srv.TLS) // else it is the same block of another generation
}

// tlsStatus is the status that the connection's TLS side asks for; 0: none.
func (x *exchange) tlsStatus() int {
	r := &x.r
	if x.c.misdirected {
		r.LogError(errorlog.Info, "client sent plain HTTP request to HTTPS port while reading client request headers")
		r.Reply.Close = true
		return statusPlain
	}
	info, ok := x.c.Info.TLS.(*cert.Info)
	if !ok || !x.srv.Verifies() {
		return 0
	}
	v := info.Verification
	if !v.Present && x.srv.Conf.TLS.VerifyClient == config.VerifyOn { // the handshake's server may not have asked
		v.Status = cert.StatusNoCert
	}
	if v.Status == 0 {
		return 0
	}
	r.LogError(errorlog.Info, v.LogText()+" while reading client request headers")
	r.Reply.Close = true
	return v.Status
}

// handshakeFailed logs why a client could not be talked to. Clients that go
// away are no news.
func (c *conn) handshakeFailed(err error) {
	var missing certificateError
	switch {
	case errors.As(err, &missing):
		c.complain(errorlog.Error, "%v while SSL handshaking", err)
	case errors.Is(err, wire.ErrInterrupted): // it had not begun, and was not to begin any more
	case errors.Is(err, io.EOF):
		c.complain(errorlog.Info, "peer closed connection in SSL handshake while SSL handshaking")
	case errors.Is(err, wire.ErrTimeout):
		c.complain(errorlog.Info, "client timed out (110: Connection timed out) while SSL handshaking")
	default:
		level := errorlog.Info
		if strings.Contains(err.Error(), "internal error") {
			level = errorlog.Crit
		}
		c.complain(level, "SSL_do_handshake() failed (%v) while SSL handshaking", err)
	}
}
