package statesync

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/testing/simnode"
)

func TestFingerprintNamesDifferences(t *testing.T) {
	t.Parallel()
	const base = `cluster { name s; node x; listen 10.0.0.1; data d; secret s; address 10.0.0.8/24; address 10.0.0.9/24; }
		http { upstream a { server 10.0.0.2; } upstream b { server 10.0.0.3; } server { location / { proxy_pass http://a; } } }
		stream { upstream a { server 10.0.0.4:53; } server { listen 53; proxy_pass a; } }`
	const inCluster = " in the cluster block (changing it requires a restart or an upgrade)"
	of := func(text string) *configFingerprint {
		cfg := simnode.Parse(t, text)
		return new(fingerprintOf(cfg, cfg.Cluster))
	}
	for _, c := range []struct{ from, to, want string }{
		{"node x; listen 10.0.0.1; data d; secret s;", "node y; listen 10.0.0.5; data e; secret t;", ""},
		{"address 10.0.0.8/24; address 10.0.0.9/24;", "address 10.0.0.9/24; address 10.0.0.8/24;", ""},
		{"10.0.0.9/24", "10.0.0.9/24 dev ens3 run=/bin/true", ""},
		{"address 10.0.0.8/24; address 10.0.0.9/24;", "", `"address 10.0.0.8", "address 10.0.0.9"` + inCluster},
		{"10.0.0.9/24", "10.0.0.9/24 prefer=x", `"address 10.0.0.9"` + inCluster},
		{"10.0.0.9/24", "10.0.0.9/25", `"address 10.0.0.9"` + inCluster},
		{"secret s;", "secret s; dns 10.0.0.1 zone=lb.example;", `"dns"` + inCluster},
		{"10.0.0.2", "10.0.0.2 weight=2", `upstream "a"`},
		{"upstream b", "upstream c", `upstreams ["b" "c"]`},
		{"10.0.0.4:53", "10.0.0.4:54", `upstream "stream/a"`},
		{"http://a", "http://b", "the http block, outside the upstream blocks"},
		{"listen 53", "listen 53 udp", "the stream block, outside the upstream blocks"},
	} {
		one := of(base)
		other := of(strings.Replace(base, c.from, c.to, 1))
		if got := one.describeDifferences(other); got != c.want || other.describeDifferences(one) != got {
			t.Errorf("%s: got %q, want %q", c.to, got, c.want)
		}
		if same := bytes.Equal(one.gossipRecordValue(), other.gossipRecordValue()); same != (c.want == "") {
			t.Errorf("%s: the records are equal: %v", c.to, same)
		}
	}
}

func TestSharedConfigurationsDoNotDrift(t *testing.T) {
	t.Parallel()
	of := func(http string, own *config.Config) uint64 {
		cfg := simnode.Parse(t, "http { "+http+" }")
		cfg.Own = own
		return new(fingerprintOf(cfg, &config.Cluster{})).combinedHash()
	}
	if own := new(config.Config); of("", own) != of("gzip on;", own) || of("", own) == of("", nil) {
		t.Error("want one hash for all shared configurations, and another for a local file")
	}
}

// A node is upgraded to a version with other rules, and rolled back. Records of its previous process arrive late.
func TestOnlyHashesOfSameVersionAreCompared(t *testing.T) {
	t.Parallel()
	f := New(nil)
	own := f.ConfigHash()
	for i, step := range []struct {
		boot    uint64
		version byte
		want    string // the hash that is shown for the node
	}{
		{1, config.FingerprintVersion, "reported"},
		{2, config.FingerprintVersion + 1, own},
		{1, config.FingerprintVersion, own},
		{3, config.FingerprintVersion, "reported"},
		{2, config.FingerprintVersion + 1, "reported"},
	} {
		value := []byte{step.version, 1}
		f.configDrift.storeRecord(gossip.Record{OriginNode: "n2", BootCount: step.boot, Kind: recordKindConfigHash, Value: value})
		if got := f.ComparableConfigHash("n2", "reported"); got != step.want {
			t.Errorf("step %d: showed %s, want %s", i, got, step.want)
		}
	}
}
