package acmedns

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/config"
)

// startNameServer serves records in the format of a zone file over UDP, as resolver and as authoritative server.
func startNameServer(t *testing.T, lines ...string) *config.Resolver {
	var records []dns.RR
	for _, line := range lines {
		record, err := dns.NewRR(line)
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, record)
	}
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		response := new(dns.Msg).SetReply(q)
		response.Authoritative = true
		response.Answer = lookupRecords(records, q.Question[0].Name, q.Question[0].Qtype)
		_ = w.WriteMsg(response) // the client asks again
	})
	go (&dns.Server{PacketConn: conn, Handler: handler}).ActivateAndServe() //nolint:errcheck // it ends with the test
	return &config.Resolver{Servers: []string{conn.LocalAddr().String()}}
}

func lookupRecords(records []dns.RR, name string, rrtype uint16) (answer []dns.RR) {
	_, parent, _ := strings.Cut(name, ".")
	for _, record := range records {
		alias, isAlias := record.(*dns.CNAME)
		owner := record.Header().Name
		if (owner != name && owner != "*."+parent) || (record.Header().Rrtype != rrtype && !isAlias) {
			continue
		}
		record = dns.Copy(record)
		record.Header().Name = name
		answer = append(answer, record)
		if isAlias && rrtype != dns.TypeCNAME {
			answer = append(answer, lookupRecords(records, alias.Target, rrtype)...)
		}
	}
	return answer
}

func TestAliasesAreFollowedUnlessSynthesized(t *testing.T) {
	t.Parallel()
	resolver := startNameServer(t,
		"_acme-challenge.a.test. CNAME one.b.test.", "one.b.test. CNAME two.c.test.", "*.wild.test. CNAME cdn.example.")
	r := Env{Resolver: resolver}.NewResolver()
	for name, want := range map[string]string{
		"_acme-challenge.a.test.":    "two.c.test.",
		"_acme-challenge.wild.test.": "_acme-challenge.wild.test.",
		"_acme-challenge.d.test.":    "_acme-challenge.d.test.",
	} {
		if got := r.followAliases(t.Context(), name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestCheckerAsksTheServersOfTheEnclosingZone(t *testing.T) {
	t.Parallel()
	resolver := startNameServer(t, "a.test. NS ns.a.test.", "ns.a.test. A 127.0.0.1", `_c.www.a.test. TXT "one"`, `_c.www.a.test. TXT "t" "wo"`,
		"www.a.test. CNAME cdn.test.", "cdn.test. NS ns.cdn.test.", "lame.test. NS nowhere.test.")
	for _, test := range []struct {
		record          Record
		want, unchecked string
	}{
		{record: Record{"_c.www.a.test.", "two"}, want: "<nil>", unchecked: "<nil>"},
		{record: Record{"_c.www.a.test.", "three"}, want: "the authoritative name server ns.a.test. lacks", unchecked: "<nil>"},
		{record: Record{"_c.lame.test.", "one"}, want: "<nil>", unchecked: "cannot ask the name server nowhere.test."},
		{record: Record{"_c.unknown.", "one"}, want: "<nil>", unchecked: "no zone contains"},
	} {
		c := Env{Resolver: resolver}.NewChecker()
		_, port, _ := strings.Cut(resolver.Servers[0], ":")
		_, _ = fmt.Sscan(port, &c.port) // the test would fail
		err := c.Await(t.Context(), []Record{test.record}, time.Millisecond)
		if !strings.Contains(fmt.Sprint(err), test.want) || !strings.Contains(fmt.Sprint(c.Unchecked), test.unchecked) {
			t.Errorf("%+v: got %v and %v", test, err, c.Unchecked)
		}
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestCloudflareErrors pins what weir assumes of the library's messages. Package cluster-test has a mock of the successful calls.
func TestCloudflareErrors(t *testing.T) {
	t.Parallel()
	resolver := startNameServer(t)
	for _, test := range []struct {
		status                     int
		contentType, body          string
		presentError, cleanUpError string
	}{
		{400, "application/json", `{"errors":[{"code":81058,"message":"An identical record already exists."}]}`, "<nil>", "HTTP status 400"},
		{429, "application/json", `{"errors":[{"code":971,"message":"Please wait"}]}`, "Please wait", "HTTP status 429"},
		{502, "text/html", "<html>", "HTTP status 502", "HTTP status 502"},
	} {
		transport := roundTripFunc(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			switch {
			case r.URL.Query().Get("name") == "a.test":
				fmt.Fprint(w, `{"result":[{"id":"1","name":"a.test"}]}`)
			case strings.HasSuffix(r.URL.Path, "/zones"):
				fmt.Fprint(w, `{"result":[]}`)
			default:
				w.Header().Set("Content-Type", test.contentType)
				w.WriteHeader(test.status)
				fmt.Fprint(w, test.body)
			}
			return w.Result(), nil
		})
		provider, err := Env{Resolver: resolver}.NewCloudflare(&config.DNSProvider{Timeout: time.Minute}, []byte("token\n"), transport)
		if err != nil {
			t.Fatal(err)
		}
		record := Record{"_acme-challenge.www.a.test.", "value"}
		_, presentErr := provider().Present(t.Context(), record)
		cleanUpErr := provider().CleanUp(t.Context(), record)
		if !strings.Contains(fmt.Sprint(presentErr), test.presentError) || !strings.Contains(fmt.Sprint(cleanUpErr), test.cleanUpError) {
			t.Errorf("%+v: got %v", test, errors.Join(presentErr, cleanUpErr))
		}
	}
}

func FuzzParseToken(f *testing.F) {
	for _, seed := range []string{"\ufeffa-token_1\r\n", "dns_cloudflare_api_token = abc", "\xff\xfea\x00", ""} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if token, err := parseToken(text); err == nil && (token == "" || strings.ContainsAny(token, "\x00\r\n =\ufeff")) {
			t.Errorf("got the token %q", token)
		}
	})
}
