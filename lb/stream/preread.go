package stream

import (
	"cmp"
	"strings"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/preread"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
	"github.com/weir-lb/weir/lb/wire"
)

// Preread holds the variables that sessions set from a client's first bytes.
type Preread struct {
	ServerName, ALPN, Protocol *variable.Variable // ssl_preread
	ClientID, Username         *variable.Variable // mqtt_preread
}

// NewPreread adds the preread variables to t.
func NewPreread(t *variable.Table) (p Preread, err error) {
	for name, to := range map[string]**variable.Variable{
		"ssl_preread_server_name": &p.ServerName, "ssl_preread_alpn_protocols": &p.ALPN, "ssl_preread_protocol": &p.Protocol,
		"mqtt_preread_clientid": &p.ClientID, "mqtt_preread_username": &p.Username,
	} {
		if *to, err = t.AddAssignable(name); err != nil {
			return p, err
		}
	}
	return p, nil
}

// prereadValues holds the results of the preread phase.
type prereadValues struct {
	hello   *preread.Hello
	connect *preread.MQTT
}

// assign sets the variables of a session.
func (p *Preread) assign(r *request.Request, v *prereadValues) {
	if h := v.hello; h != nil {
		p.ServerName.Set(r, []byte(h.ServerName))
		p.ALPN.Set(r, []byte(strings.Join(h.ALPN, ",")))
		p.Protocol.Set(r, []byte(h.Protocol))
	}
	if c := v.connect; c != nil {
		p.ClientID.Set(r, []byte(c.ClientID))
		p.Username.Set(r, []byte(c.Username))
	}
}

// readPreread reads and parses the client's first bytes, if the server has ssl_preread or mqtt_preread. The bytes stay
// buffered for the upstream. A nonzero status ends the session.
func (c *conn) readPreread() (status int) {
	conf := &c.server.Conf.Stream
	if !conf.SSLPreread && !conf.MQTTPreread {
		return 0
	}
	c.preread = &prereadValues{}
	return c.readAhead(conf.PrereadBufferSize, conf.PrereadTimeout, func() (more bool) {
		return conf.SSLPreread && c.parseClientHello() || conf.MQTTPreread && c.parseMQTTConnect()
	})
}

// readAhead buffers up to limit bytes from the client until parse needs no more.
func (c *conn) readAhead(limit int64, timeout time.Duration, parse func() (more bool)) (status int) {
	c.SetReadTimeout(wire.Now(), timeout)
	chunk := make([]byte, min(limit, 2<<10))
	for parse() {
		remaining := int(limit) - len(c.buffered)
		if remaining <= 0 {
			c.r.LogError(errorlog.Error, "preread buffer full")
			return 400
		}
		n, err := c.Read(chunk[:min(remaining, len(chunk))])
		if err != nil { // disconnected or timed out
			return 200
		}
		c.buffered = append(c.buffered, chunk[:n]...)
		c.r.Length = int64(len(c.buffered))
	}
	return 0
}

// maxConnectPacket is nginx's buffer size for an MQTT CONNECT packet.
const maxConnectPacket = 100 << 10

// rewriteMQTTConnect applies mqtt_set_connect to the client's CONNECT packet.
func (c *conn) rewriteMQTTConnect() (status int) {
	conf := &c.server.Conf.Stream
	if !conf.MQTT {
		return 0
	}
	eval := func(t *variable.Template) []byte {
		if t == nil {
			return nil
		}
		return append([]byte{}, t.Value(&c.r)...)
	}
	fields := preread.ConnectFields{ClientID: eval(c.server.ClientID), Username: eval(c.server.Username), Password: eval(c.server.Password)}
	var rewritten []byte
	var parseErr error
	status = c.readAhead(cmp.Or(conf.MQTTRoom, maxConnectPacket), conf.Timeout, func() (more bool) {
		rewritten, more, parseErr = preread.RewriteConnect(c.buffered, fields)
		return more
	})
	if parseErr != nil {
		c.r.Logf(errorlog.Error, "%v while reading the client's CONNECT packet", parseErr)
		return 400
	}
	c.buffered = rewritten
	return status
}

// parseClientHello parses the buffered TLS ParseClientHello and reports whether it is incomplete. Its SNI name selects a
// server, as in a handshake. Other protocols leave the variables empty.
func (c *conn) parseClientHello() (more bool) {
	hello, more, err := preread.ParseClientHello(c.buffered)
	if more && err == nil {
		return true
	}
	c.preread.hello = &hello
	if !c.address.TLS {
		c.sni = hello.ServerName
	}
	return false
}

// parseMQTTConnect is like parseClientHello for the MQTT CONNECT packet.
func (c *conn) parseMQTTConnect() (more bool) {
	packet, more, err := preread.ParseConnect(c.buffered)
	if more && err == nil {
		return true
	}
	c.preread.connect = &packet
	return false
}
