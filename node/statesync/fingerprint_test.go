package statesync

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

// Equivalent configurations have the same fingerprint, and differences are named.
func TestFingerprintDifferences(t *testing.T) {
	t.Parallel()
	const base = "http { upstream a { server 10.0.0.1; server 10.0.0.2; } " +
		"upstream b { server 10.0.0.3; } server { listen 80; location / { proxy_pass http://a; } } }"
	for _, c := range []struct{ other, want string }{
		{base, ""},
		{
			"# a comment\nhttp {\n upstream a { server 10.0.0.1;\n server 10.0.0.2; } " +
				"upstream b { server 10.0.0.3; }\n server { listen 80; location / { proxy_pass http://a; } } }",
			"",
		},
		{"cluster { name s; node x; listen 10.0.0.1; data d; secret s; } " + base, ""},
		{
			"http { upstream a { server 10.0.0.1; server 10.0.0.2; } upstream b { server 10.0.0.3; } " +
				"server { listen 10.0.0.9:80; location / { proxy_pass http://a; } } }",
			"",
		},
		{
			"error_log e; http { access_log a; upstream a { server 10.0.0.1; server 10.0.0.2; } " +
				"upstream b { server 10.0.0.3; } server { listen 80; location / { proxy_pass http://a; } } }",
			"",
		},
		{
			"http { upstream a { server 10.0.0.1; server 10.0.0.2; } upstream b { server 10.0.0.3; } " +
				"server { listen 81; location / { proxy_pass http://a; } } }",
			"",
		},
		{
			"http { upstream a { server 10.0.0.1; server 10.0.0.2; } upstream b { server 10.0.0.3; } " +
				"server { listen 80 ssl; ssl_certificate c; ssl_certificate_key k; location / { proxy_pass http://a; } } }",
			"the http block, outside the upstream blocks",
		},
		{
			"http { upstream a { server 10.0.0.1; server 10.0.0.2; } upstream b { server 10.0.0.3; } " +
				"server { listen 80; location / { proxy_pass http://b; } } }",
			"the http block, outside the upstream blocks",
		},
		{
			"http { upstream a { server 10.0.0.1 weight=2; server 10.0.0.2; } " +
				"upstream b { server 10.0.0.3; } server { listen 80; location / { proxy_pass http://a; } } }",
			`upstream "a"`,
		},
		{
			"http { upstream a { server 10.0.0.2; server 10.0.0.1; } upstream b { server 10.0.0.3; } " +
				"server { listen 80; location / { proxy_pass http://a; } } }",
			`upstream "a"`,
		},
		{
			"http { upstream a { server 10.0.0.1; server 10.0.0.2; ip_hash; } " +
				"upstream c { server 10.0.0.3; } server { listen 80; location / { proxy_pass http://a; } } }",
			`upstreams ["a" "b" "c"]`,
		},
		{"http {}", `upstreams ["a" "b"]`},
	} {
		one := fingerprintOf(parse(t, base))
		other := fingerprintOf(parse(t, c.other))
		if got := one.describeDifferences(&other); got != c.want || other.describeDifferences(&one) != got {
			t.Errorf("%s: %q, want %q", c.other, got, c.want)
		}
		if same := one.combinedHash() == other.combinedHash(); same != (c.want == "") {
			t.Errorf("%s: same sum: %v", c.other, same)
		}
	}
}

// File names are compared relative to the install directory.
func TestFingerprintIgnoresInstallPath(t *testing.T) {
	t.Parallel()
	const text = "http { server { listen 80 ssl; ssl_certificate c.crt; ssl_certificate_key c.key; root www; } }"
	one := fingerprintOf(parseAt(t, "/opt/one/weir.conf", text))
	other := fingerprintOf(parseAt(t, "/opt/other/weir.conf", text))
	if got := one.describeDifferences(&other); got != "" {
		t.Error(got)
	}
	elsewhere := fingerprintOf(parseAt(t, "/opt/one/weir.conf", strings.Replace(text, "c.crt", "/etc/c.crt", 1)))
	if one.describeDifferences(&elsewhere) == "" {
		t.Error("a different certificate is not reported as a difference")
	}
}

// Older versions accepted these settings without effect, so they count only where the protocol is used.
func TestFingerprintOfCGISettings(t *testing.T) {
	t.Parallel()
	sum := func(http, location string) uint64 {
		return fingerprintOf(parse(t, "http { "+http+" server { location / { "+location+" } } }")).HTTP
	}
	const settings = "fastcgi_param A b; fastcgi_cache_path c keys_zone=c:1m; uwsgi_temp_path t; scgi_read_timeout 1s;"
	if sum(settings, "") != sum("", "") {
		t.Error("unused settings change the fingerprint")
	}
	seen := map[uint64]bool{}
	for _, pass := range []string{"fastcgi_pass", "uwsgi_pass", "scgi_pass"} {
		for _, http := range []string{"", settings} {
			seen[sum(http, pass+" 127.0.0.1:1;")] = true
		}
	}
	if len(seen) != 6 {
		t.Errorf("6 different configurations have %d fingerprints", len(seen))
	}
}

// The servers in a state file are replicated, so the file's content at startup is not drift.
func TestFingerprintIgnoresStateFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	load := func(line, state string) configFingerprint {
		text := "http { upstream a { zone a 64k; state " + dir + "/a.state; " + line + "} }"
		cfg, err := config.Load(config.Options{
			File: "/etc/weir/weir.conf", Prefix: "/etc/weir", Hostname: "lb1", DefaultPort: 80,
			ReadFile: func(name string) ([]byte, error) {
				if name == dir+"/a.state" {
					return []byte(state), nil
				}
				return []byte(text), nil
			},
		})
		if err != nil || len(cfg.HTTP.Upstreams[0].Servers) != strings.Count(state, "server") {
			t.Fatalf("%v, %+v", err, cfg)
		}
		return fingerprintOf(cfg)
	}
	before := load("", "")
	after := load("", "server 10.0.0.1;\n")
	other := load("ip_hash;", "server 10.0.0.1;\n")
	if got := before.describeDifferences(&after); got != "" || before.combinedHash() != after.combinedHash() {
		t.Errorf("with a server in the state file: %q", got)
	}
	if got := other.describeDifferences(&after); got != `upstream "a"` {
		t.Errorf("with another method: %q", got)
	}
}

func parse(t *testing.T, text string) *config.Config {
	t.Helper()
	return parseAt(t, "/etc/weir/weir.conf", text)
}

func parseAt(t *testing.T, file, text string) *config.Config {
	t.Helper()
	cfg, err := config.Load(config.Options{
		File: file, Prefix: filepath.Dir(file), Hostname: "lb1", DefaultPort: 80,
		ReadFile: func(string) ([]byte, error) { return []byte(text), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// Differing address and dns lines are named, except against an older version.
func TestFingerprintOfClusterLines(t *testing.T) {
	t.Parallel()
	of := func(lines string) *configFingerprint {
		cfg := parse(t, "cluster { name s; node x; listen 10.0.0.1; data d; secret s; "+lines+" } http {}")
		f := fingerprintOf(cfg)
		f.Cluster = hashSharedClusterDirectives(cfg.Cluster)
		return &f
	}
	const a, b = "address 10.0.0.8/24;", "address 10.0.0.9/24;"
	base := of(a + b)
	old := of("")
	old.Cluster = nil
	for lines, want := range map[string]string{
		b + a: "",
		a + "address 10.0.0.9/24 dev ens3 run=/bin/true;": "",
		a:                                       `"address 10.0.0.9"`,
		"":                                      `"address 10.0.0.8", "address 10.0.0.9"`,
		a + "address 10.0.0.9/24 prefer=x;":     `"address 10.0.0.9"`,
		a + "address 10.0.0.9/25;":              `"address 10.0.0.9"`,
		a + b + "dns 10.0.0.1 zone=lb.example;": `"dns"`,
	} {
		other := of(lines)
		got, _, _ := strings.Cut(base.describeDifferences(other), " in the cluster block")
		if got != want || bytes.Equal(base.gossipRecordValue(), other.gossipRecordValue()) != (want == "") {
			t.Errorf("%s: %q, want %q; records %x and %x", lines, got, want, base.gossipRecordValue(), other.gossipRecordValue())
		}
		if other.combinedHash() != old.combinedHash() || other.describeDifferences(old) != "" {
			t.Errorf("%s: differs from an older version", lines)
		}
	}
}
