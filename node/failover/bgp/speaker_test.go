package bgp

import (
	"bytes"
	"net/netip"
	"os"
	"testing"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

func TestRoutesFollowReadiness(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	s := newTestSpeaker(t, confFor(r))
	s.draining.Store(true)
	s.Start()
	s.BeginAnnouncing()
	c := r.establish()
	c.expect(endOfRIB)

	s.draining.Store(false)
	c.expect(announced)
	c.send(encode(packet.NewBGPRouteRefreshMessage(packet.AFI_IP, 0, packet.SAFI_UNICAST)))
	c.expect(announced)

	s.addressExpired.Store(true)
	c.expect(withdrawn)
	s.await("the reason", func(status *SessionStatus) bool { return status.WithdrawnReason == "expired" })
	if s.HasSession() {
		t.Error("a session counts although its address is unusable")
	}
	s.addressExpired.Store(false)
	c.expect(announced)
	s.await("the route", func(status *SessionStatus) bool { return len(status.Announced) == 1 })

	hadRoutes := s.WithdrawThen(func() {
		c.expect(withdrawn)
		s.draining.Store(true)
	})
	if !hadRoutes || !s.HasSession() {
		t.Errorf("had routes: %t, has a session: %t", hadRoutes, s.HasSession())
	}
	s.Close()
	c.expect("notification 6/2", "closed")
}

func TestReceivedRoutesAreDiscarded(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	s := startSpeaker(t, confFor(r))
	c := r.establish()
	c.expect(announced, endOfRIB)
	c.send(bytes.Repeat(encode(packet.NewTestBGPUpdateMessage()), 20_000))
	c.send(encode(packet.NewBGPRouteRefreshMessage(packet.AFI_IP, 0, packet.SAFI_UNICAST)))
	c.expect(announced)
	if status := s.Status()[0]; status.Errors > 0 {
		t.Error(status.LastError)
	}
}

func TestBadMessageEndsOnlyItsSession(t *testing.T) {
	t.Parallel()
	const header = packet.BGP_HEADER_LENGTH
	for name, c := range map[string]struct {
		isFirst      bool // it replaces the router's OPEN
		message      []byte
		notification string
		text         string
	}{
		"no marker":     {message: []byte("HTTP/1.1 400 Bad Request\r\n\r\n"), notification: "1/1", text: "marker"},
		"too short":     {message: rawMessage(3, packet.BGP_MSG_KEEPALIVE), notification: "1/2", text: "length"},
		"too long":      {message: rawMessage(4097, packet.BGP_MSG_UPDATE), notification: "1/2", text: "4097 bytes"},
		"unknown type":  {message: rawMessage(header, 99), notification: "1/3", text: "type"},
		"bad UPDATE":    {message: rawMessage(header+4, packet.BGP_MSG_UPDATE, 0, 0, 0, 1), notification: "3/1", text: "lengths"},
		"second OPEN":   {message: routerOpen(routerAS, 90), notification: "5/3", text: "unexpected"},
		"no OPEN":       {isFirst: true, message: keepalive(), notification: "5/1", text: "unexpected"},
		"wrong AS":      {isFirst: true, message: routerOpen(1, 90), notification: "2/2", text: "expected 65000, received 1"},
		"no hold timer": {isFirst: true, message: routerOpen(routerAS, 0), notification: "2/6", text: "hold time is 0"},
		"wrong family": {
			isFirst:      true,
			message:      routerOpen(routerAS, 90, packet.NewCapMultiProtocol(packet.RF_IPv6_UC)),
			notification: "2/7",
			text:         "ipv4-unicast",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bad := newRouter(t)
			good := newRouter(t)
			s := startSpeaker(t, confFor(bad, good))
			other := good.establish()
			other.expect(announced, endOfRIB)
			var conn *routerConn
			if c.isFirst {
				conn = bad.accept()
			} else {
				conn = bad.establish()
				conn.expect(announced, endOfRIB)
			}
			conn.send(c.message)
			conn.expect("notification " + c.notification)
			s.awaitError(ReasonProtocol, c.text)
			bad.establish().expect(announced, endOfRIB)
			s.draining.Store(true)
			other.expect(withdrawn)
		})
	}
}

func TestSessionErrors(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(r *router, s *testSpeaker){
		"refused": func(r *router, s *testSpeaker) {
			s.opts.Config.Neighbors[0].Addr = netip.MustParseAddrPort("127.0.0.1:1")
			s.Start()
			s.awaitError(ReasonConnect, "connection refused")
		},
		"closed": func(r *router, s *testSpeaker) {
			s.Start()
			r.accept().Close()
			s.awaitError(ReasonClosed, "may not expect this node")
		},
		"refused after an error": func(r *router, s *testSpeaker) {
			s.Start()
			r.accept().send(routerOpen(1, 90))
			r.accept().Close()
			s.await("the second error", func(status *SessionStatus) bool { return status.Errors >= 2 })
			s.awaitError(ReasonProtocol, "expected 65000")
		},
		"shut down": func(r *router, s *testSpeaker) {
			s.Start()
			r.establish().send(encode(packet.NewBGPNotificationMessage(6, 2, []byte("\x05a\nbcd"))))
			s.awaitError(ReasonNotification, `(administrative shutdown): "a\nbcd"`)
		},
		"silent": func(r *router, s *testSpeaker) {
			s.Start()
			c := r.accept()
			c.send(routerOpen(routerAS, 3), keepalive())
			for range 2 {
				if got := describe(c.read()); got != "keepalive" {
					s.t.Errorf("got %s, want a KEEPALIVE", got)
				}
			}
			c.expect("notification 4/0")
			s.awaitError(ReasonHoldTimer, "for 3s")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRouter(t)
			test(r, newTestSpeaker(t, confFor(r)))
		})
	}
}

func TestCloseDoesNotWaitForThePrivilegedProcess(t *testing.T) {
	t.Parallel()
	s := newTestSpeaker(t, confFor(newRouter(t)))
	s.opts.OpenSocket = func(int) (*os.File, error) {
		<-t.Context().Done()
		return nil, os.ErrClosed
	}
	s.Start()
	s.await("the attempt", func(status *SessionStatus) bool { return status.State == StateConnect })
	closed := make(chan error)
	go func() { closed <- s.Close() }()
	select {
	case <-closed:
	case <-time.After(testTimeout):
		t.Error("Close hangs")
	}
}
