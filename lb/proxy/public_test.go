package proxy

import (
	"net/netip"
	"testing"
)

// These addresses are only classified, never contacted.
func TestPublicAddresses(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]bool{
		"192.0.2.1": true, "2001:db8::1": true, "127.0.0.1": false, "10.1.2.3": false, "172.16.0.1": false, "192.168.1.1": false,
		"169.254.1.1": false, "100.64.0.1": false, "0.0.0.0": false, "224.0.0.1": false, "255.255.255.255": false,
		"::1": false, "::": false, "fe80::1": false, "fd00::1": false, "::ffff:10.0.0.1": false, "64:ff9b::a00:1": false,
		"0.1.2.3": false, "198.18.0.1": false, "240.0.0.1": false, "64:ff9b:1::a00:1": false, "2002:a00:1::1": false, "fec0::1": false,
		"fec0::1%eth0": false,
	} {
		if got := isPublic(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: %v", addr, got)
		}
	}
	if isPublic(netip.Addr{}) {
		t.Error("a socket's path is public")
	}
}
