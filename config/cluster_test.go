package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// The allow list matches addresses in any notation, and the node itself is always allowed.
func TestClusterAllows(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ allow, yes, no string }{
		{"", "10.0.0.1 10.9.9.9 2001:db8::1", ""},
		{"allow all;", "10.0.0.1 10.9.9.9 2001:db8::1", ""},
		{"allow 10.0.1.0/24;", "10.0.0.1 10.0.1.9 ::ffff:10.0.1.9", "10.0.2.9 2001:db8::1 ::1"},
		{"allow 10.0.1.7 fe80::/10;", "10.0.1.7 fe80::1%eth0", "10.0.1.8 2001:db8::1"},
	} {
		text := "cluster { name a; node b; listen 10.0.0.1; data d; secret s; " + c.allow + " }"
		cfg, err := Load(testOptions(map[string]string{testMain: text + " http {}"}))
		if err != nil {
			t.Fatal(err)
		}
		for _, side := range []struct {
			list string
			want bool
		}{{c.yes, true}, {c.no, false}} {
			for _, a := range strings.Fields(side.list) {
				if got := cfg.Cluster.Allows(netip.MustParseAddr(a)); got != side.want {
					t.Errorf("%s %s: %v", c.allow, a, got)
				}
			}
		}
	}
}

// A configuration with more addresses than a node can advertise is rejected. The dns directive adds the node's own
// address to the count.
func TestAdvertisedAddressLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		addresses int
		dns       string
		fit       bool
	}{{51, "", true}, {52, "", false}, {50, "dns 0.0.0.0:53 zone=lb.example;", true}, {51, "dns 0.0.0.0:53 zone=lb.example;", false}} {
		text := "cluster { name a; node b; listen 10.0.0.1; data d; secret s; " + c.dns
		for i := range c.addresses {
			text += fmt.Sprintf("address 10.0.1.%d/16; ", i+1)
		}
		_, err := Load(testOptions(map[string]string{testMain: text + "} http {}"}))
		if fits := err == nil; fits != c.fit || (!fits && !strings.Contains(err.Error(), "too many addresses")) {
			t.Errorf("%d addresses %s: %v", c.addresses, c.dns, err)
		}
	}
}
