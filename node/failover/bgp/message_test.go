package bgp

import (
	"encoding/hex"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/weir-lb/weir/config"
)

func testPeering(local string, peerAS uint32, fourByteAS bool) *peering {
	return &peering{
		conf:       &config.BGP{LocalAS: nodeAS},
		peer:       &config.BGPNeighbor{AS: peerAS},
		local:      netip.MustParseAddr(local),
		negotiated: negotiated{FourByteAS: fourByteAS},
	}
}

// The expected attributes are written out from RFC 4271, 4.3, and RFC 6793. nodeAS is 0xfa56ea01, and AS_TRANS is 0x5ba0.
func TestPathAttributes(t *testing.T) {
	t.Parallel()
	const origin, nextHop, route = "40010100 ", " 400304c0000215 ", " 20cb00710a"
	for name, c := range map[string]struct {
		peering *peering
		want    string
	}{
		"external":    {testPeering("192.0.2.21", routerAS, true), origin + "4002060201fa56ea01" + nextHop + route},
		"internal":    {testPeering("192.0.2.21", nodeAS, true), origin + "400200" + nextHop + "40050400000064" + route},
		"two-byte AS": {testPeering("192.0.2.21", routerAS, false), origin + "40020402015ba0" + nextHop + "c011060201fa56ea01" + route},
	} {
		update, err := c.peering.announcement([]netip.Addr{testAddr})
		if err != nil {
			t.Fatal(err)
		}
		const lengths = 4
		if got := hex.EncodeToString(encode(update)[packet.BGP_HEADER_LENGTH+lengths:]); got != strings.ReplaceAll(c.want, " ", "") {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// The limits of package config keep an UPDATE within the maximum length.
func TestLargestAnnouncementFits(t *testing.T) {
	t.Parallel()
	p := testPeering("2001:db8::21", routerAS, false)
	p.conf.LargeCommunities = make([][3]uint32, 64)
	var addrs []netip.Addr
	for a := netip.MustParseAddr("2001:db8:1::"); len(addrs) < 128; a = a.Next() {
		addrs = append(addrs, a)
	}
	update, err := p.announcement(addrs)
	if err == nil {
		_, err = update.Serialize()
	}
	if err != nil {
		t.Error(err)
	}
}

func TestPasswordFiles(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"s3 cret":                  "s3 cret",
		"\ufeffs3cret \r\n\r\n":    "s3cret",
		"s3cret\r":                 "s3cret",
		"\n":                       "it is empty",
		"one\ntwo\n":               "it must have only one line",
		"\xff\xfes\x003\x00\n\x00": "s3",
		strings.Repeat("x", 81):    "the password is longer than 80 bytes",
	} {
		password, err := parsePassword([]byte(text))
		got := string(password)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

// FuzzMessages checks that any input is either handled or answered with a NOTIFICATION that can be sent.
func FuzzMessages(f *testing.F) {
	f.Add(append(encode(packet.NewTestBGPOpenMessage()), keepalive()...))
	f.Add(routerOpen(routerAS, 90, packet.NewCapFourOctetASNumber(routerAS), packet.NewCapMultiProtocol(packet.RF_IPv4_UC)))
	f.Add(encode(packet.NewTestBGPUpdateMessage()))
	f.Add(encode(packet.NewBGPNotificationMessage(6, 2, []byte("\x02ab"))))
	f.Add(encode(packet.NewBGPRouteRefreshMessage(1, 0, 1)))
	for _, name := range slices.Sorted(maps.Keys(acceptableOpens())) {
		f.Add(acceptableOpens()[name])
	}
	f.Add(openWith("ff ff 00"))
	f.Add(hexMessage(packet.BGP_MSG_NOTIFICATION, "06"))
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(err error) {
			if err != nil {
				encode(notificationFor(err))
			}
		}
		whole, err := wholeMessagesLength(b)
		check(err)
		for s := (&socket{unread: b[:whole]}); len(s.unread) > 0; {
			body, err := parseMessage(s.nextUnread())
			if err != nil {
				check(err)
				continue
			}
			switch body := body.(type) {
			case *openMessage:
				check(testPeering("192.0.2.21", routerAS, false).acceptOpen(body))
			case *packet.BGPNotification:
				if text := describeNotification(body); strings.ContainsAny(text, "\r\n") {
					t.Errorf("the description %q has several lines", text)
				}
			}
		}
	})
}
