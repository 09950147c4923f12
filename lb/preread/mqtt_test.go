package preread

import (
	"bytes"
	"strings"
	"testing"
)

// mqttString returns s with MQTT's length prefix.
func mqttString(s string) string { return string([]byte{byte(len(s) >> 8), byte(len(s))}) + s }

// packet returns a CONNECT packet with the given parts after its fixed header.
func packet(parts ...string) []byte {
	body := strings.Join(parts, "")
	head := []byte{0x10}
	for n := len(body); ; {
		b := byte(n & 0x7f)
		n >>= 7
		if n == 0 {
			return append(append(head, b), body...)
		}
		head = append(head, b|0x80)
	}
}

func TestMQTT(t *testing.T) {
	t.Parallel()
	const keep = "\x00\x3c"
	properties := "\x05\x11\x00\x00\x00\x0a" // session expiry interval
	will := mqttString("gone") + mqttString(strings.Repeat("x", 300))
	for _, tt := range []struct {
		name  string
		first []byte
		want  MQTTIdentity
		at    int // bytes before the end at which the result is known
	}{
		{"3.1.1", packet(mqttString("MQTT"), "\x04\x02", keep, mqttString("pump7")), MQTTIdentity{"pump7", ""}, 0},
		{"3.1.1 with all", packet(mqttString("MQTT"), "\x04\xc6", keep, mqttString("pump7"), will, mqttString("ada"), mqttString("secret")),
			MQTTIdentity{"pump7", "ada"}, 8},
		{"5", packet(mqttString("MQTT"), "\x05\x02", keep, properties, mqttString("pump7")), MQTTIdentity{"pump7", ""}, 0},
		{
			"5 with all",
			packet(mqttString("MQTT"), "\x05\xc6", keep, properties, mqttString("pump7"),
				"\x02\x01\x01", will, mqttString("ada"), mqttString("secret")),
			MQTTIdentity{"pump7", "ada"},
			8,
		},
		{"no id", packet(mqttString("MQTT"), "\x05\x02", keep, "\x00", mqttString("")), MQTTIdentity{}, 0},
		{"will without a name", packet(mqttString("MQTT"), "\x04\x06", keep, mqttString("pump7"), will), MQTTIdentity{"pump7", ""}, len(will)},
	} {
		for n := range len(tt.first) + 1 {
			want := tt.want
			wait := n < len(tt.first)-tt.at
			if wait {
				want = MQTTIdentity{}
			}
			if got, more, err := ParseConnect(tt.first[:n]); got != want || more != wait || err != nil {
				t.Errorf("%s, %d bytes of %d: %q, more %t, %v", tt.name, n, len(tt.first), got, more, err)
				break
			}
		}
	}
	for what, first := range map[string][]byte{
		"HTTP":              []byte("GET"),
		"another packet":    {0x20},
		"an endless length": {0x10, 0xff, 0xff, 0xff, 0xff},
		"an old name":       packet(mqttString("MQIsdp"), "\x03\x02", keep, mqttString("pump7")),
		"version 3":         packet(mqttString("MQTT"), "\x03"),
		"the reserved flag": packet(mqttString("MQTT"), "\x04\x03"),
		"an id beyond":      packet(mqttString("MQTT"), "\x04\x02", keep, "\x00\x09pump7"),
		"properties beyond": packet(mqttString("MQTT"), "\x05\x02", keep, "\x7f\x00"),
		"an empty packet":   packet(),
	} {
		if got, more, err := ParseConnect(first); more || err != ErrNotMQTT || got != (MQTTIdentity{}) {
			t.Errorf("%s: %q, more %t, %v", what, got, more, err)
		}
	}
}

func FuzzMQTT(f *testing.F) {
	f.Add(packet(mqttString("MQTT"), "\x05\xc6\x00\x3c\x00", mqttString("pump7"), "\x00", mqttString("gone"), mqttString("x"), mqttString("ada")), 20)
	f.Fuzz(func(t *testing.T, first []byte, n int) {
		got, _, err := ParseConnect(first)
		if !bytes.Contains(first, []byte(got.ClientID)) || !bytes.Contains(first, []byte(got.Username)) {
			t.Errorf("%+v out of %x", got, first)
		}
		if n >= 0 && n < len(first) {
			if early, more, before := ParseConnect(first[:n]); !more && (before != err || early != got) {
				t.Errorf("%q, %v of %x, but %q, %v of its first %d bytes", got, err, first, early, before, n)
			}
		}
	})
}

// TestRewrite checks that only the requested CONNECT fields change, and that the following data is kept.
func TestRewrite(t *testing.T) {
	t.Parallel()
	const keep, behind = "\x00\x3c", "\x30\x00"
	properties := "\x05\x11\x00\x00\x00\x0a"
	will := mqttString("gone") + mqttString(strings.Repeat("x", 300))
	name := mqttString("MQTT")
	for what, tt := range map[string]struct {
		first []byte
		set   ConnectOverrides
		want  []byte
	}{
		"nothing": {packet(name, "\x04\x02", keep, mqttString("pump7")), ConnectOverrides{}, packet(name, "\x04\x02", keep, mqttString("pump7"))},
		"the id": {packet(name, "\x04\x02", keep, mqttString("pump7")),
			ConnectOverrides{ClientID: []byte("p")}, packet(name, "\x04\x02", keep, mqttString("p"))},
		"a new user": {packet(name, "\x04\x02", keep, mqttString("a")), ConnectOverrides{Username: []byte("u"), Password: []byte{}},
			packet(name, "\x04\xc2", keep, mqttString("a"), mqttString("u"), mqttString(""))},
		"all of 3.1.1": {packet(name, "\x04\xc6", keep, mqttString("a"), will, mqttString("b"), mqttString("c")),
			ConnectOverrides{[]byte("1"), []byte("2"), []byte("3")},
			packet(name, "\x04\xc6", keep, mqttString("1"), will, mqttString("2"), mqttString("3"))},
		"the name in 5": {
			packet(name, "\x05\xc6", keep, properties, mqttString("a"), "\x02\x01\x01", will, mqttString("b"), mqttString("c")),
			ConnectOverrides{Username: []byte("2")},
			packet(name, "\x05\xc6", keep, properties, mqttString("a"), "\x02\x01\x01", will, mqttString("2"), mqttString("c")),
		},
		"one that grows": {packet(name, "\x04\x02", keep, mqttString("a")), ConnectOverrides{ClientID: bytes.Repeat([]byte("i"), 20000)},
			packet(name, "\x04\x02", keep, mqttString(strings.Repeat("i", 20000)))},
	} {
		for n := range tt.first {
			if out, more, err := RewriteConnect(tt.first[:n], tt.set); !more || err != nil {
				t.Errorf("%s, %d bytes of it: %q, %v", what, n, out, err)
			}
		}
		if out, more, err := RewriteConnect(append(tt.first, behind...), tt.set); more || err != nil || string(out) != string(tt.want)+behind {
			t.Errorf("%s: %q, more %t, %v, want %q", what, out, more, err, tt.want)
		}
	}
	for what, tt := range map[string]struct {
		first []byte
		set   ConnectOverrides
	}{
		"no MQTT":                         {[]byte("GET / HTTP/1.1"), ConnectOverrides{}},
		"longer than the declared length": {packet(name, "\x04\x02", keep, mqttString("a"), mqttString("b")), ConnectOverrides{}},
		"no password":                     {packet(name, "\x04\xc2", keep, mqttString("a"), mqttString("b")), ConnectOverrides{}},
		"a name too long":                 {packet(name, "\x04\x02", keep, mqttString("a")), ConnectOverrides{Username: make([]byte, 1<<16)}},
	} {
		if out, more, err := RewriteConnect(tt.first, tt.set); more || err != ErrNotMQTT {
			t.Errorf("%s: %.50q, more %t, %v", what, out, more, err)
		}
	}
}
