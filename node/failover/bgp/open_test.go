package bgp

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// hexMessage returns a message whose body is written in hexadecimal.
func hexMessage(kind byte, body string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(body, " ", ""))
	if err != nil {
		panic(err)
	}
	return rawMessage(packet.BGP_HEADER_LENGTH+len(b), kind, b...)
}

// openWith returns the router's OPEN. params starts with the length of the optional parameters.
func openWith(params string) []byte {
	return hexMessage(packet.BGP_MSG_OPEN, "04 fde8 0e10 c0000201"+params)
}

const fourByteASCapability = " 4104 0000fde8 "

// acceptableOpens returns OPENs that have the capability for four-byte AS numbers.
func acceptableOpens() map[string][]byte {
	return map[string][]byte{
		"software version without a length": openWith("0d 020b 4b03 465252" + fourByteASCapability),
		"truncated unused capability":       openWith("0d 0203 4909 00 0206" + fourByteASCapability),
		"empty parameter":                   openWith("0a 0200 0206" + fourByteASCapability),
		"255 bytes, not extended":           openWith("ff 02fd f0f5" + strings.Repeat("00", 245) + fourByteASCapability),
		"extended":                          openWith("ff ff 0009 020006" + fourByteASCapability),
		"extended, with any old length":     openWith("01 ff 0009 020006" + fourByteASCapability),
		"extended and long":                 openWith("ff ff 010a 020107 f0ff" + strings.Repeat("00", 255) + fourByteASCapability),
	}
}

func TestUnusualOpensEstablishSession(t *testing.T) {
	t.Parallel()
	for name, open := range acceptableOpens() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRouter(t)
			startSpeaker(t, confFor(r))
			c := r.accept()
			c.send(open, keepalive())
			c.expect(announced, endOfRIB) // the router can decode only a path with four-byte numbers
		})
	}
}

func TestUnusedCapabilitiesMayHaveAnyValue(t *testing.T) {
	t.Parallel()
	for code := range 256 {
		isUsed := code == 1 || code == 65
		for _, length := range []int{0, 1, 3, 5, 70} {
			param := append([]byte{byte(length + 4), 2, byte(length + 2), byte(code), byte(length)}, bytes.Repeat([]byte{0xff}, length)...)
			if _, err := parseMessage(openWith(hex.EncodeToString(param))); (err != nil) != isUsed {
				t.Errorf("capability %d with %d bytes: error %v", code, length, err)
			}
		}
	}
}

func TestMalformedOpensAreRefused(t *testing.T) {
	t.Parallel()
	for params, want := range map[string]string{
		"":                  "1/2",
		"04 0200":           "2/0",
		"02 0201":           "2/0",
		"ff ff 00":          "2/0",
		"ff ff 0004 020000": "2/0",
		"ff ff 0002 0200":   "2/0",
		"05 0203 4104 00":   "2/0",
		"02 0100":           "2/4",
	} {
		_, err := parseMessage(openWith(params))
		if err == nil || describe(encode(notificationFor(err))) != "notification "+want {
			t.Errorf("%q: got %v, want the NOTIFICATION %s", params, err, want)
		}
	}
}

func TestOpenFormatFollowsNeighbor(t *testing.T) {
	t.Parallel()
	refusal := hexMessage(packet.BGP_MSG_NOTIFICATION, "0200")
	const capabilities = "010400010001" + "0200" + "4104fa56ea01"
	const plain, extended = "10020e" + capabilities, "ffff001102000e" + capabilities
	type attempt struct {
		want     string
		response []byte
	}
	for name, attempts := range map[string][]attempt{
		"extended OPEN": {{plain, acceptableOpens()["extended"]}, {extended, openWith("00")}, {plain, nil}},
		"plain OPEN":    {{plain, append(openWith("00"), refusal...)}, {plain, nil}},
		"only refusals": {{plain, refusal}, {extended, refusal}, {plain, nil}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRouter(t)
			startSpeaker(t, confFor(r))
			for i, a := range attempts {
				c := r.acceptConn()
				if got := hex.EncodeToString(c.read()[packet.BGP_HEADER_LENGTH+9:]); got != a.want {
					t.Fatalf("attempt %d has the parameters %s, want %s", i, got, a.want)
				}
				c.send(a.response)
				c.Close()
			}
		})
	}
}

func TestUnusedMessagesKeepSession(t *testing.T) {
	t.Parallel()
	r := newRouter(t)
	startSpeaker(t, confFor(r))
	c := r.establish()
	c.expect(announced, endOfRIB)
	c.send(
		hexMessage(packet.BGP_MSG_UPDATE, "0001 ff 0003 ffffff ff"),     // malformed routes and attributes
		hexMessage(packet.BGP_MSG_ROUTE_REFRESH, "0002 00 01"),          // another family
		hexMessage(packet.BGP_MSG_ROUTE_REFRESH, "0001 01 01"),          // the beginning of the router's own refresh
		hexMessage(packet.BGP_MSG_ROUTE_REFRESH, "0001 00 01 01400000"), // a request with an outbound route filter
		hexMessage(packet.BGP_MSG_NOTIFICATION, "0602"),
	)
	c.expect(announced, "closed")
}

func TestNotificationsAreExplained(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		"0206":      `raise "hold_time"`,
		"0202":      `"local_as"`,
		"0203":      `"router_id"`,
		"0602 09ff": "administrative shutdown",
		"6363":      "code 99",
		"06":        "cease",
		"":          "code 0",
	} {
		r := newRouter(t)
		s := startSpeaker(t, confFor(r))
		c := r.accept()
		c.send(hexMessage(packet.BGP_MSG_NOTIFICATION, body))
		c.expect("closed")
		s.awaitError(ReasonNotification, want)
	}
}
