package bgp

import (
	"net/netip"
	"os"
	"testing"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
)

// upgradeTo hands the sessions over to a new speaker, which gets its own descriptors as another process would.
func (s *testSpeaker) upgradeTo(conf *config.BGP) *testSpeaker {
	list := s.Detach()
	for i, h := range list {
		raw, err := h.Socket.SyscallConn()
		if err != nil {
			s.t.Fatal(err)
		}
		raw.Control(func(fd uintptr) {
			duplicate, err := unix.Dup(int(fd))
			if err != nil {
				s.t.Error(err)
			}
			list[i].Socket = os.NewFile(uintptr(duplicate), "duplicate")
		})
	}
	next := newTestSpeaker(s.t, conf)
	next.Adopt(list)
	next.Start()
	return next
}

func TestHandoverInTheMiddleOfAMessage(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	s := startSpeaker(t, confFor(r))
	c := r.establish()
	c.expect(announced, endOfRIB)
	refresh := encode(packet.NewBGPRouteRefreshMessage(packet.AFI_IP, 0, packet.SAFI_UNICAST))
	for _, cut := range []int{1, packet.BGP_HEADER_LENGTH, len(refresh) - 1} {
		c.send(append(refresh[:len(refresh):len(refresh)], refresh[:cut]...))
		c.expect(announced)
		next := s.upgradeTo(confFor(r))
		next.BeginAnnouncing()
		c.expect(announced)
		s.Close()
		s = next
		c.send(refresh[cut:])
		c.expect(announced)
	}
	if status := s.Status()[0]; status.Errors > 0 {
		t.Error(status.LastError)
	}
}

func TestRollbackLeavesNoRouteOfTheNewProcess(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	old := startSpeaker(t, confFor(r))
	c := r.establish()
	c.expect(announced, endOfRIB)
	changed := confFor(r)
	changed.Addresses = []netip.Addr{netip.MustParseAddr("203.0.113.11")}

	failed := old.upgradeTo(changed)
	failed.BeginAnnouncing()
	c.expect(withdrawn)
	failed.Detach()
	failed.Close()
	old.Start()
	c.expect(announced)

	next := old.upgradeTo(changed)
	next.BeginAnnouncing()
	c.expect(withdrawn)
	old.Close()
	next.Commit()
	c.expect("announce 203.0.113.11/32")
}

func TestChangedSettingsReconnect(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	old := startSpeaker(t, confFor(r))
	c := r.establish()
	c.expect(announced, endOfRIB)
	changed := confFor(r)
	changed.LocalAS++
	old.upgradeTo(changed).BeginAnnouncing()
	c.expect("notification 6/6", "closed") // although the old process still has the socket
	r.establish().expect(announced, endOfRIB)
}

func TestHandoverFormat(t *testing.T) {
	t.Parallel()
	conf := &config.BGP{
		LocalAS:   65001,
		HoldTime:  9e9,
		Neighbors: []config.BGPNeighbor{{Addr: netip.MustParseAddrPort("192.0.2.1:179"), AS: 65000, TTL: 1}},
	}
	s := newTestSpeaker(t, conf)
	s.Adopt([]Handover{{State: []byte(`{"settings":{"neighbor":"192.0.2.1:179","neighbor_as":65000,"local_as":65001,"router_id":"",` +
		`"hold_time_ns":9000000000,"source":"","ttl":1,"password_file":""},"status":{"state":"idle","errors":7},"newer_field":1}`)}})
	if got := s.Status()[0].Errors; got != 7 {
		t.Errorf("the session has %d errors after the upgrade, want 7", got)
	}
}
