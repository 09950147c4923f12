package bgp

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
)

const (
	testTimeout = 30 * time.Second
	routerAS    = 65000
	nodeAS      = 4200000001
)

var testAddr = netip.MustParseAddr("203.0.113.10")

// router is the listening end of a neighbor on loopback.
type router struct {
	t        *testing.T
	listener *net.TCPListener
}

func newRouter(t *testing.T) *router {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return &router{t: t, listener: l}
}

func (r *router) neighbor() config.BGPNeighbor {
	return config.BGPNeighbor{Addr: netip.MustParseAddrPort(r.listener.Addr().String()), AS: routerAS, TTL: 1}
}

// confFor returns a bgp block with the routers as neighbors.
func confFor(routers ...*router) *config.BGP {
	conf := &config.BGP{LocalAS: nodeAS, HoldTime: time.Hour, Addresses: []netip.Addr{testAddr}}
	for _, r := range routers {
		conf.Neighbors = append(conf.Neighbors, r.neighbor())
	}
	return conf
}

// routerConn is a router's end of a connection.
type routerConn struct {
	net.Conn
	t *testing.T
}

// accept waits for a connection and its OPEN.
func (r *router) accept() *routerConn {
	r.t.Helper()
	c := r.acceptConn()
	c.expect("open")
	return c
}

func (r *router) acceptConn() *routerConn {
	r.t.Helper()
	r.listener.SetDeadline(time.Now().Add(testTimeout))
	conn, err := r.listener.Accept()
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(testTimeout))
	return &routerConn{Conn: conn, t: r.t}
}

// establish accepts a connection and completes the handshake.
func (r *router) establish() *routerConn {
	r.t.Helper()
	c := r.accept()
	c.send(routerOpen(routerAS, 3600, packet.NewCapFourOctetASNumber(routerAS)), keepalive())
	return c
}

func encode(m *packet.BGPMessage) []byte {
	b, err := m.Serialize()
	if err != nil {
		panic(err)
	}
	return b
}

func keepalive() []byte { return encode(packet.NewBGPKeepAliveMessage()) }

func routerOpen(as, holdTime uint16, capabilities ...packet.ParameterCapabilityInterface) []byte {
	var params []packet.OptionParameterInterface
	if capabilities != nil {
		params = append(params, packet.NewOptionParameterCapability(capabilities))
	}
	open, _ := packet.NewBGPOpenMessage(as, holdTime, netip.MustParseAddr("192.0.2.1"), params)
	return encode(open)
}

// rawMessage returns a message with any length field, type and body.
func rawMessage(length int, kind byte, body ...byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte(strings.Repeat("\xff", 16)), uint16(length))
	return append(append(b, kind), body...)
}

func (c *routerConn) send(messages ...[]byte) {
	c.t.Helper()
	for _, m := range messages {
		if _, err := c.Write(m); err != nil {
			c.t.Fatal(err)
		}
	}
}

// read returns the next message, or nil at the end of the connection.
func (c *routerConn) read() []byte {
	c.t.Helper()
	b := make([]byte, packet.BGP_HEADER_LENGTH)
	_, err := io.ReadFull(c, b)
	if err == io.EOF {
		return nil
	}
	if err == nil {
		b = append(b, make([]byte, int(binary.BigEndian.Uint16(b[16:]))-len(b))...)
		_, err = io.ReadFull(c, b[packet.BGP_HEADER_LENGTH:])
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return b
}

// expect checks the next messages other than KEEPALIVEs.
func (c *routerConn) expect(messages ...string) {
	c.t.Helper()
	for _, want := range messages {
		got := "keepalive"
		for got == "keepalive" {
			got = describe(c.read())
		}
		if got != want {
			c.t.Fatalf("the router received %q, want %q", got, want)
		}
	}
}

func describe(b []byte) string {
	if b == nil {
		return "closed"
	}
	m, err := packet.ParseBGPMessage(b)
	if err != nil {
		return err.Error()
	}
	switch body := m.Body.(type) {
	case *packet.BGPOpen:
		return "open"
	case *packet.BGPNotification:
		return fmt.Sprintf("notification %d/%d", body.ErrorCode, body.ErrorSubcode)
	case *packet.BGPUpdate:
		text := "end of RIB"
		for verb, routes := range map[string][]packet.PathNLRI{"announce": body.NLRI, "withdraw": body.WithdrawnRoutes} {
			if len(routes) > 0 {
				text = verb
			}
			for _, r := range routes {
				text += " " + r.NLRI.String()
			}
		}
		return text
	}
	return "keepalive"
}

const (
	announced = "announce 203.0.113.10/32"
	withdrawn = "withdraw 203.0.113.10/32"
	endOfRIB  = "end of RIB"
)

// testSpeaker is a Speaker of a node whose readiness the test controls.
type testSpeaker struct {
	*Speaker
	t                        *testing.T
	draining, addressExpired atomic.Bool
}

func newTestSpeaker(t *testing.T, conf *config.BGP) *testSpeaker {
	s := &testSpeaker{t: t}
	reasonIf := func(condition *atomic.Bool, reason string) string {
		return map[bool]string{true: reason}[condition.Load()]
	}
	s.Speaker = New(Options{
		Config:         conf,
		OpenSocket:     func(i int) (*os.File, error) { return OpenSocket(&conf.Neighbors[i], os.ReadFile) },
		NotReadyReason: func() string { return reasonIf(&s.draining, "draining") },
		AddressProblem: func(netip.Addr) string { return reasonIf(&s.addressExpired, "expired") },
		Log:            errorlog.NewFuncLogger(errorlog.Info, func(_ errorlog.Level, _ uint64, message string) { t.Log(message) }),
	})
	t.Cleanup(func() { s.Close() })
	return s
}

func startSpeaker(t *testing.T, conf *config.BGP) *testSpeaker {
	s := newTestSpeaker(t, conf)
	s.Start()
	s.BeginAnnouncing()
	return s
}

// await waits until the status of the first session satisfies a condition, and returns it.
func (s *testSpeaker) await(what string, condition func(*SessionStatus) bool) SessionStatus {
	s.t.Helper()
	deadline := time.After(testTimeout)
	for {
		status := s.Status()[0]
		if condition(&status) {
			return status
		}
		select {
		case <-deadline:
			s.t.Fatalf("timed out waiting for %s: %+v, %v", what, status, status.LastError)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// awaitError waits for the first error of the first session, and checks it.
func (s *testSpeaker) awaitError(reason, text string) {
	s.t.Helper()
	e := s.await("an error", func(status *SessionStatus) bool { return status.LastError != nil }).LastError
	if e.Reason != reason || !strings.Contains(e.Text, text) {
		s.t.Errorf("got the error %s: %s, want %s: %s", e.Reason, e.Text, reason, text)
	}
}
