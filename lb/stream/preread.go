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

// Preread are the variables of what clients say first; they are assigned by sessions.
type Preread struct {
	ServerName, ALPN, Protocol *variable.Variable // of ssl_preread
	ClientID, Username         *variable.Variable // of mqtt_preread
}

// NewPreread puts the variables into a table.
func NewPreread(t *variable.Table) (p Preread, err error) {
	for name, to := range map[string]**variable.Variable{
		"ssl_preread_server_name": &p.ServerName, "ssl_preread_alpn_protocols": &p.ALPN, "ssl_preread_protocol": &p.Protocol,
		"mqtt_preread_clientid": &p.ClientID, "mqtt_preread_username": &p.Username,
	} {
		if *to, err = t.AddAssigned(name); err != nil {
			return p, err
		}
	}
	return p, nil
}

// prereadValues are what preread has found.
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

// readPreread waits for what the client says first, as far as its server wants to know. The bytes are kept for whom they are meant.
// A status that is not 0 is the session's end.
func (c *conn) readPreread() (status int) {
	conf := &c.server.Conf.Stream
	if !conf.SSLPreread && !conf.MQTTPreread {
		return 0
	}
	c.preread = &prereadValues{}
	return c.readAhead(conf.PrereadBufferSize, conf.PrereadTimeout, func() (more bool) {
		return conf.SSLPreread && c.lookForHello() || conf.MQTTPreread && c.lookForConnect()
	})
}

// readAhead reads what the client says first until look has seen enough of it.
func (c *conn) readAhead(most int64, within time.Duration, look func() (more bool)) (status int) {
	c.ReadWithin(wire.Now(), within)
	piece := make([]byte, min(most, 2<<10))
	for look() {
		room := int(most) - len(c.first)
		if room <= 0 {
			c.r.LogError(errorlog.Error, "preread buffer full")
			return 400
		}
		n, err := c.Read(piece[:min(room, len(piece))])
		if err != nil { // it has gone, or was silent for too long
			return 200
		}
		c.first = append(c.first, piece[:n]...)
		c.r.Length = int64(len(c.first))
	}
	return 0
}

// mostConnect is what nginx keeps of a CONNECT packet.
const mostConnect = 100 << 10

// introduce has a client of MQTT say to its server who it is in the words of mqtt_set_connect.
func (c *conn) introduce() (status int) {
	conf := &c.server.Conf.Stream
	if !conf.MQTT {
		return 0
	}
	own := func(t *variable.Text) []byte {
		if t == nil {
			return nil
		}
		return append([]byte{}, t.Value(&c.r)...)
	}
	fields := preread.Fields{ClientID: own(c.server.ClientID), Username: own(c.server.Username), Password: own(c.server.Password)}
	var said []byte
	var bad error
	status = c.readAhead(cmp.Or(conf.MQTTRoom, mostConnect), conf.Timeout, func() (more bool) {
		said, more, bad = preread.Rewrite(c.first, fields)
		return more
	})
	if bad != nil {
		c.r.Logf(errorlog.Error, "%v while reading the client's CONNECT packet", bad)
		return 400
	}
	c.first = said
	return status
}

// lookForHello takes note of the hello of TLS, whose name leads to a server as that of a handshake does. What is something else
// leaves the variables empty. more: it has not come whole.
func (c *conn) lookForHello() (more bool) {
	hello, more, err := preread.ClientHello(c.first)
	if more && err == nil {
		return true
	}
	c.preread.hello = &hello
	if !c.address.TLS {
		c.sni = hello.ServerName
	}
	return false
}

// lookForConnect does so with the CONNECT packet of MQTT.
func (c *conn) lookForConnect() (more bool) {
	packet, more, err := preread.Connect(c.first)
	if more && err == nil {
		return true
	}
	c.preread.connect = &packet
	return false
}
