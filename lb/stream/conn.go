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

// conn is a session of TCP: a client's connection, and one to a server.
type conn struct {
	client.Conn
	*session
	peer  *connect.Conn // nil until a server has answered
	relay wire.Relay
	first []byte // what was read of the client ahead of its server
}

// run is the story of one connection, up to where it is relayed.
func (c *conn) run() {
	if c.address.ProxyProtocol {
		if err := c.ReadProxy(c.server.Conf.Stream.ProxyProtocolTimeout, c.stays); err != nil {
			c.begin(&c.Info)
			c.proxyHeaderFailed(err)
			c.finish(400)
			return
		}
	}
	c.begin(&c.Info)
	if c.r.LogEnabled(errorlog.Info) {
		who := string(c.RemoteText)
		if c.Remote.IsValid() {
			who = c.Remote.String()
		}
		c.r.Logf(errorlog.Info, "client %s connected to %s", who, c.address.Name)
	}
	if status := c.admit(); status != 0 {
		c.finish(status)
		return
	}
	if !c.address.TLS {
		c.answer()
		return
	}
	if status := c.handshake(); status != 0 {
		c.finish(status)
		return
	}
	go c.answerAfterHandshake() // a handshake takes a stack several times as large as what follows
}

func (c *conn) answerAfterHandshake() {
	defer c.survive()
	c.answer()
}

// answer gives the client what its server has for it.
func (c *conn) answer() {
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
			c.WriteWithin(c.server.Conf.Stream.Timeout)
			n, _ := c.Write(value) // a client that has gone missed it
			c.r.Reply.Sent = int64(n)
		}
		c.finish(c.unlessFailed(200))
		return
	}
	if to := c.server.Pass; to != nil {
		c.pass(string(to.Value(&c.r)))
		return
	}
	if status := c.introduce(); status != 0 {
		c.finish(status)
		return
	}
	if status := c.reach(c.connect); status != 0 {
		c.finish(status)
		return
	}
	c.join()
}

// connect gets a connection to a server.
func (c *conn) connect(p *upstream.Peer, f *connect.Profile) (err error) {
	var relay *wire.Relay // nil: the bytes will be copied
	if c.streams.relays != nil && c.Plain() && f.TLS == nil {
		relay = &c.relay
		if len(c.first)+len(f.First) == 0 {
			relay.Opener = &c.server.opener
		}
	}
	if c.peer, err = connect.DialFor(context.Background(), relay, p, f, f.Within); err != nil {
		c.relay.Abandon()
		return err
	}
	c.r.Attempts[len(c.r.Attempts)-1].Sent = int64(len(f.First)) // the PROXY header
	return nil
}

// finish ends the session.
func (c *conn) finish(status int) {
	c.relay.Abandon()
	if c.peer != nil {
		if c.server.Conf.Stream.SessionDrop {
			c.streams.unwatch(c)
		}
		_ = c.peer.Close() // whatever was to be sent has been sent
	}
	c.session.end(status)
	c.End(client.Ending{Shared: c.peer != nil})
	c.streams.clients.Leave(&c.Conn)
	c.way.Clear()
	c.streams.sessions.Put(c.session)
}

// stays tells whether the client, of which nothing has come yet, may go on waiting when the configuration changes: it may,
// in the one that it has, while that is not over.
func (c *conn) stays() bool {
	next := c.streams.current.Load()
	if next == nil || next.Find(c.Listener, c.Stream.Conn().LocalAddr()) == nil {
		return false
	}
	c.Generation = uint32(next.Number)
	return true
}

// proxyHeaderFailed logs why it is not known for whom a connection stands.
func (c *conn) proxyHeaderFailed(err error) {
	switch {
	case errors.Is(err, wire.ErrInterrupted): // the connection was not needed any more
	case errors.Is(err, wire.ErrTimeout), errors.Is(err, os.ErrDeadlineExceeded):
		c.r.LogError(errorlog.Info, "client timed out (110: Connection timed out) while reading PROXY protocol")
	default:
		c.r.Logf(errorlog.Error, "%v while reading PROXY protocol", err)
	}
}

// handshake speaks TLS with the server that the client names. A status that is not 0 is the session's end.
func (c *conn) handshake() (status int) {
	plain, err := c.StartTLS(&client.Handshake{
		Within: c.server.Conf.Stream.HandshakeTimeout, Place: c.stays, Choose: c.choose,
		Notes:  func() bool { return c.address.NotesHello },
		Verify: func(state *tls.ConnectionState) cert.Verification { return c.server.TLS.Verify(state) },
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
	if ok && c.server.Verifies() && info.Verification.Status != 0 {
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

// choose finds the server by the name that the client asks for.
func (c *conn) choose(hello *tls.ClientHelloInfo, offer *cert.Hello) *cert.Server {
	c.sni = hello.ServerName
	c.selectServer()
	c.Info.TLS = client.Greeting{Name: hello.ServerName, Offer: offer} // also for the log of a failed handshake
	s := c.server
	if s.Certificates == nil {
		return s.TLS
	}
	s.Script.Run(&c.r, nil) // the certificate's name may come from set
	return s.TLS.WithCertificate(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificates.Find(&c.r, hello) })
}

// addrPort is the client's address after realip.
func addrPort(r *request.Request) netip.AddrPort { return netip.AddrPortFrom(r.Client, r.ClientPort) }
