package stream

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/netip"
	"os"

	"github.com/weir-lb/weir/lb/cert"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/connect"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/site"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/lb/wire"
)

// conn is a TCP session: a client connection and an upstream connection.
type conn struct {
	client.Conn
	*session
	upstream *connect.Conn // nil until connected
	relay    wire.Relay
	buffered []byte // client data read before connecting upstream
}

// run serves a connection up to the start of the relay.
func (c *conn) run() {
	if c.address.ProxyProtocol {
		if err := c.ReadProxyHeader(c.server.Conf.Stream.ProxyProtocolTimeout, c.survivesReload); err != nil {
			c.initRequest(&c.Info)
			c.logProxyHeaderError(err)
			c.finish(400)
			return
		}
	}
	c.initRequest(&c.Info)
	if c.r.LogEnabled(errorlog.Info) {
		clientAddr := string(c.RemoteText)
		if c.Remote.IsValid() {
			clientAddr = c.Remote.String()
		}
		c.r.Logf(errorlog.Info, "client %s connected to %s", clientAddr, c.address.Name)
	}
	if status := c.admit(); status != 0 {
		c.finish(status)
		return
	}
	if !c.address.TLS {
		c.serveContent()
		return
	}
	if status := c.handshake(); status != 0 {
		c.finish(status)
		return
	}
	go c.serveAfterHandshake() // a new goroutine drops the handshake's much larger stack
}

func (c *conn) serveAfterHandshake() {
	defer c.recoverPanic()
	c.serveContent()
}

// serveContent runs the preread and content phases.
func (c *conn) serveContent() {
	if status := c.readPreread(); status != 0 {
		c.finish(status)
		return
	}
	if status := c.readmit(); status != 0 {
		c.finish(status)
		return
	}
	if text := c.server.Return; text != nil {
		if value := text.Value(&c.r); !c.r.Failed() {
			c.SetWriteTimeout(c.server.Conf.Stream.Timeout)
			n, _ := c.Write(value) // the client may have disconnected
			c.r.Response.Sent = int64(n)
		}
		c.finish(c.statusOrEvalError(200))
		return
	}
	if to := c.server.Pass; to != nil {
		c.pass(string(to.Value(&c.r)))
		return
	}
	if status := c.rewriteMQTTConnect(); status != 0 {
		c.finish(status)
		return
	}
	if status := c.connectUpstream(c.connect); status != 0 {
		c.finish(status)
		return
	}
	c.startRelay()
}

// connect dials an upstream peer.
func (c *conn) connect(p *upstream.Peer, f *connect.Profile) (err error) {
	var relay *wire.Relay // nil if the bytes will be copied
	if c.streams.relays != nil && c.IsPlaintext() && f.TLS == nil {
		relay = &c.relay
		if len(c.buffered)+len(f.Preamble) == 0 {
			relay.FirstSender = &c.server.firstSender
		}
	}
	if c.upstream, err = connect.DialRelay(context.Background(), relay, p, f, f.ConnectTimeout); err != nil {
		c.relay.AbortConnect()
		return err
	}
	c.r.Attempts[len(c.r.Attempts)-1].Sent = int64(len(f.Preamble)) // the PROXY header
	return nil
}

// finish closes the connections and ends the session.
func (c *conn) finish(status int) {
	c.relay.AbortConnect()
	if c.upstream != nil {
		if c.server.Conf.Stream.SessionDrop {
			c.streams.unwatch(c)
		}
		_ = c.upstream.Close() // all data has been sent
	}
	c.session.end(status)
	c.CloseWith(client.CloseOptions{Shared: c.upstream != nil})
	c.streams.clients.Remove(&c.Conn)
	c.attempts.Clear()
	c.streams.sessions.Put(c.session)
}

// survivesReload reports whether a client that has sent nothing yet may keep waiting after a reload. It may if its
// address is still configured; the session keeps its old configuration.
func (c *conn) survivesReload() bool {
	next := c.streams.current.Load()
	if next == nil || next.Find(c.Listener, c.Stream.Conn().LocalAddr()) == nil {
		return false
	}
	c.Generation = uint32(next.Number)
	return true
}

// logProxyHeaderError logs a failure to read the PROXY protocol header.
func (c *conn) logProxyHeaderError(err error) {
	switch {
	case errors.Is(err, wire.ErrInterrupted): // closed on purpose
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		c.r.LogError(errorlog.Info, "client timed out (110: Connection timed out) while reading PROXY protocol")
	default:
		c.r.Logf(errorlog.Error, "%v while reading PROXY protocol", err)
	}
}

// handshake performs the TLS handshake with the server selected by SNI. A nonzero status ends the session.
func (c *conn) handshake() (status int) {
	plain, err := c.StartTLS(&client.HandshakeOptions{
		Timeout: c.server.Conf.Stream.HandshakeTimeout, Bind: c.survivesReload, SelectServer: c.selectTLSServer,
		NeedsClientHello: func() bool { return c.address.RecordClientHello },
		Verify:           func(state *tls.ConnectionState) cert.Verification { return c.server.TLS.Verify(state) },
	})
	if err != nil || !plain {
		site.CountHandshake(err, c.Info.TLS, c.countTLS)
	}
	switch {
	case plain:
		c.r.LogError(errorlog.Info, "SSL_do_handshake() failed (http request) while SSL handshaking")
		return 500
	case errors.Is(err, wire.ErrInterrupted):
		return 500
	case errors.Is(err, io.EOF):
		c.r.LogError(errorlog.Info, "peer closed connection in SSL handshake while SSL handshaking")
		return 500
	case errors.Is(err, wire.ErrTimeout):
		c.r.LogError(errorlog.Info, "SSL handshake timed out (110: Connection timed out) while SSL handshaking")
		return 500
	case err != nil:
		c.r.Logf(errorlog.Info, "SSL_do_handshake() failed (%v) while SSL handshaking", err)
		return 500
	}
	info, ok := c.Info.TLS.(*cert.Info)
	if ok && c.server.VerifiesClients() && info.Verification.Status != 0 {
		c.r.LogError(errorlog.Info, info.Verification.LogText()+" while SSL handshaking")
		return 500
	}
	return 0
}

func (c *conn) countTLS(o statuszone.Outcome) {
	c.streams.tls.Count(o)
	if zone := c.server.Zone; zone != nil {
		zone.TLS.Count(o)
	}
}

// selectTLSServer returns the TLS settings for the client's SNI name.
func (c *conn) selectTLSServer(hello *tls.ClientHelloInfo, offer *cert.Hello) *cert.Server {
	c.sni = hello.ServerName
	c.selectServer()
	c.Info.TLS = client.HelloInfo{ServerName: hello.ServerName, Hello: offer} // also needed to log a failed handshake
	s := c.server
	if s.Certificates == nil {
		return s.TLS
	}
	s.Script.Run(&c.r, nil) // the certificate name may use variables from set
	return s.TLS.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificates.Find(&c.r, hello) })
}

// clientAddrPort returns the client's address after realip.
func clientAddrPort(r *request.Request) netip.AddrPort {
	return netip.AddrPortFrom(r.Client, r.ClientPort)
}
