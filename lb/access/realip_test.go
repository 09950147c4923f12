package access

import (
	"errors"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
)

func trustedSources(list ...string) (from []config.RealIPSource) {
	for _, text := range list {
		if text == "unix:" {
			from = append(from, config.RealIPSource{Unix: true})
		} else {
			from = append(from, config.RealIPSource{Prefix: parsePrefix(text)})
		}
	}
	return from
}

func newRealIP(t *testing.T, c config.RealIP) *RealIP {
	t.Helper()
	p, err := NewRealIP(c, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// applyRealIP runs the handler and returns the new client address, or "-" if it is unchanged.
func applyRealIP(t *testing.T, p *RealIP, r *request.Request) string {
	t.Helper()
	if v := p.Serve(r); v != request.Next {
		t.Errorf("action %v", v)
	}
	if r.Client == r.Conn.Remote.Addr() {
		return "-"
	}
	if r.Client.String() != string(r.ClientAddrText) {
		t.Errorf("address %s, but text %q", r.Client, r.ClientAddrText)
	}
	if r.ClientPort == 0 {
		return string(r.ClientAddrText)
	}
	return netip.AddrPortFrom(netip.IPv4Unspecified(), r.ClientPort).String()[len("0.0.0.0"):] + string(r.ClientAddrText)
}

func TestRealIPScript(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile("testdata/realip.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(script)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		columns := strings.Split(line, "|")
		c := config.RealIP{From: trustedSources("127.0.0.1", "10.0.0.0/8", "2001:db8::/32"), Header: "X-Forwarded-For", Recursive: true}
		if header, ok := strings.CutPrefix(strings.TrimSpace(columns[0]), "header "); ok {
			c.Header = header
		} else {
			c.Recursive = strings.TrimSpace(columns[0]) == "recursive"
		}
		r, _ := newRequest("127.0.0.1")
		for field := range strings.SplitSeq(columns[1], ";") {
			name, value, ok := strings.Cut(strings.TrimSpace(field), ":")
			if !ok {
				continue
			}
			if name == "X" {
				name = "X-Forwarded-For"
			}
			value = strings.ReplaceAll(strings.TrimSpace(value), `\t`, "\t")
			r.Header.Add([]byte(name), []byte(value))
		}
		want := strings.TrimSpace(columns[2])
		if addr, port, ok := strings.Cut(want, " "); ok {
			want = ":" + port + addr
		}
		if got := applyRealIP(t, newRealIP(t, c), r); got != want {
			t.Errorf("%s: got %s", line, got)
		}
	}
}

func TestRealIPIgnoresUntrustedProxy(t *testing.T) {
	t.Parallel()
	tests := []struct {
		from []config.RealIPSource
		peer string
		want string
	}{
		{trustedSources("10.0.0.0/8"), "10.255.0.1", "1.2.3.4"},
		{trustedSources("10.0.0.0/8"), "::ffff:10.0.0.1", "1.2.3.4"},
		{trustedSources("10.0.0.0/8"), "11.0.0.1", "-"},
		{trustedSources("10.0.0.0/8"), "unix:", "-"},
		{trustedSources("unix:"), "unix:", "1.2.3.4"},
		{trustedSources("unix:"), "10.0.0.1", "-"},
		{trustedSources("0.0.0.0/0"), "::1", "-"},
		{trustedSources("fe80::/10"), "fe80::1%eth0", "1.2.3.4"},
	}
	for _, test := range tests {
		r, _ := newRequest(test.peer)
		r.Header.Add([]byte("X-Real-IP"), []byte("1.2.3.4"))
		if got := applyRealIP(t, newRealIP(t, config.RealIP{From: test.from}), r); got != test.want {
			t.Errorf("from %v, peer %s: got %s, want %s", test.from, test.peer, got, test.want)
		}
	}
}

func TestRealIPFromProxyProtocol(t *testing.T) {
	t.Parallel()
	p := newRealIP(t, config.RealIP{From: trustedSources("127.0.0.1"), Header: "proxy_protocol"})
	r, _ := newRequest("127.0.0.1")
	if got := applyRealIP(t, p, r); got != "-" {
		t.Errorf("without a PROXY header: %s", got)
	}
	r.Conn.Proxied = &client.ProxyHeader{Source: netip.MustParseAddrPort("203.0.113.9:4711")}
	if got := applyRealIP(t, p, r); got != ":4711203.0.113.9" {
		t.Errorf("with a PROXY header: %s", got)
	}
	r, _ = newRequest("127.0.0.2")
	r.Conn.Proxied = &client.ProxyHeader{Source: netip.MustParseAddrPort("203.0.113.9:4711")}
	if got := applyRealIP(t, p, r); got != "-" {
		t.Errorf("from an untrusted address: %s", got)
	}
}

func TestRealIPIsReplacedOnce(t *testing.T) {
	t.Parallel()
	r, _ := newRequest("127.0.0.1")
	r.Header.Add([]byte("X-Real-IP"), []byte("1.1.1.1"))
	r.Header.Add([]byte("X-Client"), []byte("2.2.2.2"))
	server := newRealIP(t, config.RealIP{From: trustedSources("127.0.0.1")})
	location := newRealIP(t, config.RealIP{From: trustedSources("127.0.0.1", "1.1.1.1"), Header: "X-Client"})
	applyRealIP(t, server, r)
	if got := applyRealIP(t, location, r); got != "1.1.1.1" {
		t.Errorf("the location overrode the address set by the server: %s", got)
	}
}

func TestRealIPResolvesHostNames(t *testing.T) {
	t.Parallel()
	from := []config.RealIPSource{{Host: "proxy.example", Pos: config.Pos{File: "c", Line: 2}}}
	p, err := NewRealIP(config.RealIP{From: from}, func(host string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("2001:db8::9")}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for addr, want := range map[string]bool{"192.0.2.9": true, "2001:db8::9": true, "192.0.2.8": false} {
		if got := p.trustedProxies.Contains(netip.MustParseAddr(addr)); got != want {
			t.Errorf("%s: %v", addr, got)
		}
	}
	failure := errors.New("no such host")
	_, err = NewRealIP(config.RealIP{From: from}, func(string) ([]netip.Addr, error) { return nil, failure })
	if !errors.Is(err, failure) || !strings.Contains(err.Error(), `"proxy.example"`) || !strings.HasSuffix(err.Error(), "in c:2") {
		t.Errorf("got %v", err)
	}
	if p, err := NewRealIP(config.RealIP{Header: "X-Real-IP"}, nil); p != nil || err != nil {
		t.Errorf("NewRealIP without trusted sources = %v, %v; want nil, nil", p, err)
	}
}

func FuzzClient(f *testing.F) {
	f.Add("1.2.3.4, 10.0.0.1, [2001:db8::1]:80", true)
	f.Add("0.00.0.0", true)
	zeros := regexp.MustCompile(`(^|[^0-9])0+([0-9])`) // leading zeros are accepted, as in nginx, but not preserved
	all := &TrustedProxies{prefixes: []netip.Prefix{parsePrefix("0.0.0.0/0"), parsePrefix("::/0")}}
	f.Fuzz(func(t *testing.T, list string, recursive bool) {
		client, more, found := all.ClientAddr([]byte(list), netip.IPv4Unspecified(), recursive)
		if (found && !client.Addr().IsValid()) || (more && !found) {
			t.Fatalf("%q: %v, %v, %v", list, client, more, found)
		}
		if found && !strings.Contains(list, ":") && !strings.Contains(zeros.ReplaceAllString(list, "$1$2"), client.Addr().String()) {
			t.Fatalf("%q gave %v, which is not in it", list, client)
		}
	})
}
