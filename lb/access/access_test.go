package access

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/request"
)

// parseRules parses "allow 10.0.0.0/8; deny all".
func parseRules(t testing.TB, text string) (list []config.AccessRule) {
	t.Helper()
	for part := range strings.SplitSeq(text, ";") {
		words := strings.Fields(part)
		if len(words) == 0 {
			continue
		}
		r := config.AccessRule{Allow: words[0] == "allow"}
		switch words[1] {
		case "all":
			r.All = true
		case "unix:":
			r.Unix = true
		default:
			r.Prefix = parsePrefix(words[1])
		}
		list = append(list, r)
	}
	return list
}

// parsePrefix parses a network or a single address.
func parsePrefix(text string) netip.Prefix {
	if strings.Contains(text, "/") {
		return netip.MustParsePrefix(text)
	}
	a := netip.MustParseAddr(text)
	return netip.PrefixFrom(a, a.BitLen())
}

// clientAddr parses an address; "unix:" yields the invalid address.
func clientAddr(text string) netip.Addr {
	if text == "unix:" {
		return netip.Addr{}
	}
	return netip.MustParseAddr(text)
}

func TestRules(t *testing.T) {
	t.Parallel()
	tests := []struct {
		rules, client string
		want          IPDecision
	}{
		{"", "1.2.3.4", Undecided},
		{"", "unix:", Undecided},
		{"deny all", "1.2.3.4", Denied},
		{"deny all", "2001:db8::1", Denied},
		{"deny all", "unix:", Denied},
		{"allow 127.0.0.1; deny all", "127.0.0.1", Allowed},
		{"allow 127.0.0.1; deny all", "127.0.0.2", Denied},
		{"allow 127.0.0.1; deny all", "::ffff:127.0.0.1", Allowed},
		{"allow 127.0.0.1; deny all", "::1", Denied},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "192.168.1.1", Denied},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "192.168.1.2", Allowed},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "10.1.255.7", Allowed},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "10.2.0.1", Denied},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "2001:db8:ffff::1", Allowed},
		{"deny 192.168.1.1; allow 192.168.1.0/24; allow 10.1.1.0/16; allow 2001:0db8::/32; deny all", "unix:", Denied},
		{"allow unix:; deny all", "unix:", Allowed},
		{"allow unix:; deny all", "1.2.3.4", Denied},
		{"deny all; allow unix:", "unix:", Denied},
		{"deny 10.0.0.0/8", "11.0.0.1", Undecided},
		{"deny 10.0.0.0/8", "::1", Undecided},
		{"allow 10.0.0.0/8; deny 10.0.0.1", "10.0.0.1", Allowed},
		{"allow 0.0.0.0/0; deny all", "::1", Denied},
		{"deny fe80::/10", "fe80::1%eth0", Denied},
		{"allow 10.0.0.0/8; deny all", "fe80::1%eth0", Denied},
	}
	for _, test := range tests {
		if got := CompileIPRules(parseRules(t, test.rules)).Decide(clientAddr(test.client)); got != test.want {
			t.Errorf("%q, client %s: got %v, want %v", test.rules, test.client, got, test.want)
		}
	}
}

// newRequest returns a request from an address and the lines of its error log.
func newRequest(addr string) (*request.Request, *[]string) {
	r := &request.Request{}
	lines := new([]string)
	conn := &client.ConnInfo{RemoteText: []byte(addr)}
	if addr != "unix:" {
		conn.Remote = netip.AddrPortFrom(netip.MustParseAddr(addr), 5000)
	}
	r.Reset(conn, 0)
	r.Log = errorlog.NewFuncLogger(errorlog.Debug, func(l errorlog.Level, _ uint64, m string) {
		*lines = append(*lines, l.String()+" "+m)
	})
	return r, lines
}

// fixedCheck always returns its own value. For 401 it also adds a challenge header.
type fixedCheck int

func (s fixedCheck) Check(r *request.Request) int {
	if s == 401 {
		r.Response.Add("WWW-Authenticate", []byte("Basic"))
	}
	return int(s)
}

func TestSatisfy(t *testing.T) {
	t.Parallel()
	const next = 0
	tests := []struct {
		name   string
		any    bool
		checks []Checker
		want   int // status, or next
		added  int // number of added response headers
	}{
		{"no checks", false, nil, next, 0},
		{"all: every check declines", false, []Checker{fixedCheck(0)}, next, 0},
		{"all: allowed", false, []Checker{fixedCheck(200), fixedCheck(200)}, next, 0},
		{"all: denied first", false, []Checker{fixedCheck(403), fixedCheck(401)}, 403, 0},
		{"all: password missing", false, []Checker{fixedCheck(200), fixedCheck(401)}, 401, 1},
		{"all: check failed", false, []Checker{fixedCheck(200), fixedCheck(500)}, 500, 0},
		{"any: every check declines", true, []Checker{fixedCheck(0), fixedCheck(0)}, next, 0},
		{"any: first", true, []Checker{fixedCheck(200), fixedCheck(403)}, next, 0},
		{"any: second", true, []Checker{fixedCheck(403), fixedCheck(200)}, next, 0},
		{"any: password not needed after all", true, []Checker{fixedCheck(403), fixedCheck(401), fixedCheck(200)}, next, 0},
		{"any: none, no password possible", true, []Checker{fixedCheck(403), fixedCheck(0)}, 403, 0},
		{"any: none allows, password requested", true, []Checker{fixedCheck(403), fixedCheck(401)}, 401, 1},
		{"any: 401 stays", true, []Checker{fixedCheck(401), fixedCheck(403)}, 401, 1},
		{"any: check failed", true, []Checker{fixedCheck(403), fixedCheck(500), fixedCheck(200)}, 500, 0},
	}
	for _, test := range tests {
		r, _ := newRequest("192.0.2.1")
		action := NewSatisfyHandler(&config.Settings{SatisfyAny: test.any}, test.checks...).Serve(r)
		got := r.Response.Status
		if (action == request.Next) != (got == next) || got != test.want || len(r.Response.AddedHeaders) != test.added {
			t.Errorf("%s: action %v, status %d, %d headers; want %d, %d", test.name, action, got, len(r.Response.AddedHeaders), test.want, test.added)
		}
	}
}

func TestForbiddenIsLogged(t *testing.T) {
	t.Parallel()
	r, lines := newRequest("192.0.2.1")
	r.ServerName = []byte("a")
	if v := NewSatisfyHandler(&config.Settings{}, CompileIPRules(parseRules(t, "deny all"))).Serve(r); v != request.SendStatusPage {
		t.Errorf("action %v", v)
	}
	want := []string{"error access forbidden by rule, client: 192.0.2.1, server: a"}
	if !slices.Equal(*lines, want) {
		t.Errorf("got %q, want %q", *lines, want)
	}
}

func TestNoAllocations(t *testing.T) {
	r, _ := newRequest("192.0.2.1")
	allow := NewSatisfyHandler(&config.Settings{SatisfyAny: true}, CompileIPRules(parseRules(t, "allow 10.0.0.0/8; allow 192.0.2.0/24; deny all")))
	realip, err := NewRealIP(config.RealIP{
		From: []config.RealIPSource{{Prefix: parsePrefix("192.0.2.0/24")}}, Header: "X-Forwarded-For", Recursive: true,
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Add([]byte("X-Forwarded-For"), []byte("2001:db8::1, 192.0.2.7:80"))
	conn := *r.Conn
	if n := testing.AllocsPerRun(100, func() {
		r.Arena().Reset()
		r.Client = conn.Remote.Addr()
		r.ClientPort = conn.Remote.Port()
		r.ClientAddrText = conn.RemoteText
		allow.Serve(r)
		realip.Serve(r)
	}); n != 0 || string(r.ClientAddrText) != "2001:db8::1" {
		t.Errorf("%v allocations, client %s", n, r.ClientAddrText)
	}
}
