package preflight

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/feature/release"
)

// load parses a configuration. A text without an http or stream block is the content of an http block.
func load(t *testing.T, text string) *config.Config {
	t.Helper()
	if !strings.HasPrefix(text, "http {") && !strings.HasPrefix(text, "stream {") {
		text = "http { " + text + " }"
	}
	cfg, err := config.Load(config.Options{File: "/site.conf", ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return cfg
}

// checkProblems fails unless the problems, one per line, match a regular expression. An empty one means that there are none.
func checkProblems(t *testing.T, what string, problems []string, want string) {
	t.Helper()
	got := strings.Join(problems, "\n")
	if (got == "") != (want == "") || !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("%s:\ngot  %q\nwant %q", what, got, want)
	}
}

func TestZonesMustFitWhenFull(t *testing.T) {
	t.Parallel()
	const limitZone = "limit_req_zone $uri zone=a:60m rate=1r/s;"
	budget := Budget{Bytes: 100 << 20, LimitedBy: "the test"}
	tests := []struct {
		current, candidate string
		used               int64
		want               string
	}{
		{candidate: limitZone},
		{candidate: "upstream u { zone u 900m; server 127.0.0.1; }"},
		{candidate: "keyval_zone zone=k:200m;", want: `needs 210 MB .* only 100 MB .* "k", which can take 200 MB, in /site.conf:1`},
		{candidate: "proxy_cache_path /c keys_zone=c:50m;", want: "needs 110 MB"},
		{candidate: "upstream u { server 127.0.0.1; sticky learn create=$upstream_cookie_s lookup=$cookie_s zone=s:95m; }", want: "needs 105 MB"},
		{candidate: "stream { limit_conn_zone $remote_addr zone=s:95m; }", want: "needs 105 MB"},
		{current: limitZone, candidate: limitZone + "keyval_zone zone=k:40m;", want: "needs 110 MB"},
		{current: limitZone, candidate: limitZone + "keyval_zone zone=k:40m;", used: 30 << 20},
		{current: "keyval_zone zone=k:900m;", candidate: "keyval_zone zone=k:800m;"},
		{candidate: "keyval_zone zone=k:8000000000000m; keyval_zone zone=l:8000000000000m;", want: `needs \d+ MB`},
	}
	for _, tt := range tests {
		var problems []string
		if err := budget.CheckZones(10<<20, load(t, tt.current), load(t, tt.candidate), map[string]lb.ZoneUsage{"a": {Used: tt.used}}); err != nil {
			problems = []string{err.Error()}
		}
		checkProblems(t, tt.candidate, problems, tt.want)
	}
}

func TestDroppedPortsAndHostNames(t *testing.T) {
	t.Parallel()
	const (
		shop  = "server { listen 80; server_name shop.example; }"
		idle  = "server { listen 80; server_name idle.example; }"
		idle2 = "server { listen 81; server_name idle.example; }"
	)
	named := func(names string) string { return idle + "server { listen 80; server_name " + names + "; }" }
	stream := func(listen string) string {
		return "stream { server { listen " + listen + "; proxy_pass 127.0.0.1:1; } }"
	}
	traffic := traffic{
		requests: map[stats.Key]uint64{},
		period:   "lately",
		tcpConns: func() map[netip.AddrPort]int {
			return map[netip.AddrPort]int{netip.MustParseAddrPort("10.0.0.1:5432"): 2}
		},
		udpSessions: func(server stats.Key) int { return strings.Count(server.Name, ":53/") },
	}
	for _, name := range []string{"shop.example:80", "10.0.0.1:80"} {
		traffic.requests[stats.Key{Kind: stats.Server, Protocol: "http", Name: name}] = 25
	}
	traffic.requests[stats.Key{Kind: stats.Server, Protocol: "stream", Name: "*:25"}] = 1
	tests := []struct{ current, candidate, want string }{
		{shop + idle + idle2, shop, ""},
		{shop, "server { listen 8080; server_name shop.example; }", "^the version closes 0.0.0.0:80, .*: server shop.example:80 had 25 requests lately$"},
		{shop, "server { listen 127.0.0.1:80; server_name shop.example; }", "closes 0.0.0.0:80"},
		{shop, "server { listen [::]:80; server_name shop.example; }", "closes 0.0.0.0:80"},
		{shop, "server { listen [::]:80 ipv6only=off; server_name shop.example; }", ""},
		{"server { listen 10.0.0.1:80; }", "server { listen 80; }", ""},
		{shop, stream("80"), ""},
		{shop, stream("80 udp"), "closes 0.0.0.0:80"},
		{shop, "server { listen 80; server_name _; }", ""},
		{shop + idle, idle, `^the version drops the host name "shop.example" on 0.0.0.0:80, .* 25 requests lately$`},
		{shop + idle, idle + "server { listen 81; server_name shop.example; }", `drops the host name "shop.example"`},
		{shop + idle, named("*.example"), ""},
		{shop + idle, named(`~^shop\.`), ""},
		{named("shop.example *.shop.example"), named(".shop.example"), ""},
		{named("shop.example *.shop.example"), named("shop.example www.shop.example"), `"\*.shop.example"`},
		{named("shop.example ~^a"), named("shop.example ~^b"), `"~\^a"`},
		{stream("25"), stream("26"), `closes 0.0.0.0:25, .* server \*:25 had 1 session lately`},
		{stream("5432"), stream("26"), "closes 0.0.0.0:5432, .* 2 open connections"},
		{stream("10.0.0.2:5432"), stream("26"), ""},
		{stream("53 udp"), stream("53"), "closes 0.0.0.0:53 udp, .* 1 open session"},
		{stream("54 udp"), stream("53"), ""},
	}
	for _, tt := range tests {
		checkProblems(t, tt.current+" → "+tt.candidate, traffic.droppedBy(load(t, tt.current), load(t, tt.candidate)), tt.want)
	}
	dualStack := load(t, "server { listen 80; listen [::]:80; server_name shop.example; }")
	for hasIPv6, want := range map[bool]string{false: "", true: `closes \[::\]:80`} {
		traffic.mayHaveIPv6Clients = func() bool { return hasIPv6 }
		checkProblems(t, "only IPv4 is left", traffic.droppedBy(dualStack, load(t, shop)), want)
	}
}

func TestEstablishedConns(t *testing.T) {
	t.Parallel()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if got := establishedConns()[netip.MustParseAddrPort(l.Addr().String())]; got == 0 {
		t.Error("the connection is missing")
	}
}

func TestRepeatedConnCountsOnce(t *testing.T) {
	t.Parallel()
	const table = `0: 7F00007F:1F90 7F00007F:D3A2 01 00000000:00000000
1: 7F00007F:1F90 7F00007F:D3A3 01 00000000:00000000
2: 7F00007F:1F90 7F00007F:D3A2 01 00000000:00000001`
	counts := map[netip.AddrPort]int{}
	countEstablishedConns(counts, strings.NewReader(table))
	if got := counts[netip.MustParseAddrPort("127.0.0.127:8080")]; got != 2 {
		t.Errorf("got %d connections, want 2", got)
	}
}

func FuzzParseEstablishedConn(f *testing.F) {
	f.Add("0: 0100007F:1F90 0100007F:D3A2 01 00000000:00000000")
	f.Add("0: 0000000000000000FFFF00000100007F:1F90 0000000000000000FFFF00000100007F:D3A2 01")
	f.Fuzz(func(t *testing.T, line string) {
		if conn, ok := parseEstablishedConn(line); ok && (!conn.local.IsValid() || conn.local.Addr().Is4In6()) {
			t.Errorf("got %v", conn)
		}
	})
}

func TestDroppedUpstreamsOfReleases(t *testing.T) {
	t.Parallel()
	const (
		stable = "upstream app { server 127.0.0.1:1; }"
		canary = "upstream app_v2 { server 127.0.0.1:2; }"
		copied = "upstream app { server 127.0.0.1:2 weight=2; }"
	)
	tests := []struct {
		state           release.State
		candidate, want string
	}{
		{release.Running, stable + canary, ""},
		{release.Running, stable, `drops upstream "app_v2", which the running release of app to app_v2 uses`},
		{release.Paused, canary, `drops upstream "app"`},
		{release.Running, copied, `drops upstream "app_v2"`},
		{release.Promoted, stable, `drops upstream "app_v2", .* copy its servers into upstream "app"`},
		{release.Promoted, "", `drops upstream "app_v2"`},
		{release.Promoted, copied, ""},
		{release.Promoted, canary, ""},
		{release.Promoted, "upstream app { server 127.0.0.1:2 down; server 127.0.0.1:1; }", `drops upstream "app_v2"`},
		{release.Promoted, "upstream renamed { server 127.0.0.1:2; }", ""},
		{release.Promoted, stable + "upstream renamed { server 127.0.0.1:2; }", `drops upstream "app_v2"`},
		{release.Aborted, stable, ""},
	}
	current := load(t, stable+"upstream app_v2 { zone v2 64k; }")
	upstreams := map[config.UpstreamKey]lb.UpstreamStatus{
		"app":    {Config: current.Upstreams()[0], Servers: []upstream.Server{{Name: "127.0.0.1:1"}}},
		"app_v2": {Config: current.Upstreams()[1], Servers: []upstream.Server{{Name: "127.0.0.1:2"}}}, // added at run time
	}
	active := func(key config.UpstreamKey) (lb.UpstreamStatus, bool) {
		u, ok := upstreams[key]
		return u, ok
	}
	for _, tt := range tests {
		r := &release.Release{Spec: release.Spec{Upstream: "app", To: "app_v2"}, State: tt.state}
		problems := DroppedUpstreams([]*release.Release{r}, active, load(t, tt.candidate))
		checkProblems(t, fmt.Sprint(tt.state, " ", tt.candidate), problems, tt.want)
	}
}

// ecdsaCertificate returns a self-signed certificate and its key as PEM text.
func ecdsaCertificate(t *testing.T, notAfter time.Time) (chain, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: notAfter}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	chain, key, err = tlsconfig.EncodeKeyPair(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private})
	if err != nil {
		t.Fatal(err)
	}
	return chain, key
}

func TestHandshakesThatWouldFail(t *testing.T) {
	t.Parallel()
	now := time.Now()
	files := map[string][]byte{}
	check := TLSCheck{Managed: tlsconfig.NewManagedStore(nil), Now: now, ReadFile: func(name string) ([]byte, error) { return files[name], nil }}
	for id, lifetime := range map[string]time.Duration{"shop": time.Hour, "expired": -time.Hour, "served": -time.Hour} {
		chain, key := ecdsaCertificate(t, now.Add(lifetime))
		files["/"+id+".pem"] = append(chain, key...)
		if err := check.Managed.Install(id, chain, key); err != nil {
			t.Fatal(err)
		}
	}
	check.Active = []lb.Certificate{{}, {Leaf: check.Managed.Certificate("served").Leaf}}
	const shop = "listen 443 ssl; ssl_certificate managed:shop; "
	for server, want := range map[string]string{
		shop: "",
		"listen 443 ssl; ssl_certificate managed:shpo;":                                   `there is no certificate "shpo", .* in /site.conf:1`,
		"listen 443 quic; ssl_certificate managed:shpo;":                                  `there is no certificate "shpo"`,
		"listen 80; ssl_certificate managed:shpo;":                                        "",
		"listen 443 ssl; ssl_certificate managed:$ssl_server_name;":                       "",
		"listen 443 ssl; ssl_reject_handshake on;":                                        "",
		"listen 443 ssl; ssl_certificate /expired.pem; ssl_certificate_key /expired.pem;": "the certificate has expired",
		"listen 443 ssl; ssl_certificate /served.pem; ssl_certificate_key /served.pem;":   "",
		shop + "ssl_protocols TLSv1.2; ssl_ciphers ECDHE-RSA-AES128-GCM-SHA256;":          "every TLS handshake would fail",
		shop + "ssl_protocols TLSv1.2; ssl_ciphers ECDHE-ECDSA-AES128-GCM-SHA256;":        "",
		shop + "ssl_protocols TLSv1.2 TLSv1.3; ssl_ciphers ECDHE-RSA-AES128-GCM-SHA256;":  "",
		shop + "ssl_protocols TLSv1.2; ssl_ecdh_curve X25519MLKEM768;":                    "every TLS handshake would fail",
		shop + "ssl_protocols TLSv1.3; ssl_ecdh_curve secp521r1;":                         "",
		shop + "ssl_protocols TLSv1;":                                                     "",
	} {
		checkProblems(t, server, check.Problems(load(t, "server { "+server+" }")), want)
	}
	auto := "acme_contact a@example.com accept_terms_of_service; server { listen 443 ssl; server_name a.example.com; ssl_certificate auto; }"
	checkProblems(t, auto, check.Problems(load(t, auto)), "")
	stream := "stream { server { listen 443 ssl; ssl_certificate managed:shpo; return x; } }"
	checkProblems(t, stream, check.Problems(load(t, stream)), "there is no certificate")
}

func TestOnlyNewHandshakeFailuresAreProblems(t *testing.T) {
	t.Parallel()
	check := TLSCheck{Managed: tlsconfig.NewManagedStore(nil), Now: time.Now()}
	chain, key := ecdsaCertificate(t, check.Now.Add(time.Hour))
	if err := check.Managed.Install("shop", chain, key); err != nil {
		t.Fatal(err)
	}
	server := func(names, settings string) string {
		return "server { listen 443 ssl; server_name " + names + "; " + settings + " }"
	}
	const works = "ssl_certificate managed:shop;"
	const waits = "ssl_certificate managed:later;"
	const misfits = works + "ssl_protocols TLSv1.2; ssl_ciphers ECDHE-RSA-AES128-GCM-SHA256;"
	current := server("shop", works) + server("later", waits) + server("old", misfits)
	check.Current = load(t, current)
	for candidate, want := range map[string]string{
		"gzip on; " + current:            "",
		server("later www.later", waits): "",
		server("shop", waits):            "there is no certificate",
		server("shop later", waits):      "there is no certificate",
		server("new", waits):             "there is no certificate",
		server("shop", misfits):          "every TLS handshake would fail",
	} {
		checkProblems(t, candidate, check.Problems(load(t, candidate)), want)
	}
}
