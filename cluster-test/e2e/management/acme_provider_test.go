package management

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// transferDelay is how long a record takes to reach the second name server of a hostedZone.
const transferDelay = 1500 * time.Millisecond

// hostedZone is the zone hosted.test at a DNS provider with two name servers. The first is also the resolver.
type hostedZone struct {
	subnet string
	values func(name string, minAge time.Duration) []string
}

// startHostedZone starts the servers, and makes the CA ask the one that gets records late.
func startHostedZone(t *testing.T, ca *testCA, values func(name string, minAge time.Duration) []string) *hostedZone {
	t.Helper()
	program.RequireRoot(t) // for port 53
	z := &hostedZone{subnet: loopback.ReserveSubnet(t), values: values}
	for i, delay := range []time.Duration{0, transferDelay} {
		tcp, err := net.Listen("tcp", z.addr(i+1))
		udp, udpErr := net.ListenPacket("udp", z.addr(i+1))
		if err != nil || udpErr != nil {
			t.Fatal(err, udpErr)
		}
		t.Cleanup(func() {
			tcp.Close()
			udp.Close()
		})
		handler := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(z.answer(q, delay)) }) // the client asks again
		for _, server := range []*dns.Server{{Listener: tcp, Handler: handler}, {PacketConn: udp, Handler: handler}} {
			go server.ActivateAndServe() //nolint:errcheck // it ends with the test
		}
	}
	ca.txtTargets.set(z.addr(2))
	return z
}

func (z *hostedZone) addr(server int) string { return fmt.Sprintf("%s%d:53", z.subnet, server) }

func (z *hostedZone) resolverLine() string { return "resolver " + z.addr(1) + "; " }

func (z *hostedZone) answer(q *dns.Msg, delay time.Duration) *dns.Msg {
	response := new(dns.Msg).SetReply(q)
	response.Authoritative = true
	name := q.Question[0].Name
	header := dns.RR_Header{Name: name, Rrtype: q.Question[0].Qtype, Class: dns.ClassINET}
	switch {
	case header.Rrtype == dns.TypeNS && name == "hosted.test.":
		response.Answer = []dns.RR{&dns.NS{Hdr: header, Ns: "ns1." + name}, &dns.NS{Hdr: header, Ns: "ns2." + name}}
	case header.Rrtype == dns.TypeA && strings.HasPrefix(name, "ns"):
		response.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP(z.subnet + name[2:3])}}
	case header.Rrtype == dns.TypeTXT:
		for _, value := range z.values(name, delay) {
			response.Answer = append(response.Answer, &dns.TXT{Hdr: header, Txt: []string{value}})
		}
	}
	return response
}

func (z *hostedZone) checkCount(name string, want int) error {
	if got := z.values(name, 0); len(got) != want {
		return fmt.Errorf("%s has the values %q, want %d", name, got, want)
	}
	return nil
}

// TestACMEDNSHook orders a name and its wildcard through a hook, in a cluster. The second time, the leader is killed while its hook
// runs. A validation that does not wait for the second name server would fail, and cause another order.
func TestACMEDNSHook(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	hook := harness.NewDNSHook(t)
	zone := startHostedZone(t, c.ca, hook.Values)
	for _, n := range c.Nodes {
		n.MainConf = "acme_dns_hook provider " + hook.Program + ";"
	}
	servers := zone.resolverLine() + c.endpoint.issuer("hooked", "dns_hook provider;") + autoServer("TLS", "hosted.test *.hosted.test", "hooked")
	c.configure(servers)
	c.Start()
	if c.awaitServed("any.hosted.test") != c.awaitServed("hosted.test") {
		t.Error("the name and its wildcard have different certificates")
	}
	c.endpoint.checkOrders(t, 1)
	uid := os.Geteuid()
	if uid == 0 {
		uid = 65534
	}
	for _, action := range []string{"present", "cleanup"} { // the cleanup follows the issuance, and a change of leader repeats calls
		call := fmt.Sprintf("%d %s _acme-challenge.hosted.test.\n", uid, action)
		c.Await("two calls", func() error {
			if strings.Count(hook.Calls(), call) < 2 {
				return fmt.Errorf("the hook's calls:\n%swant twice:\n%s", hook.Calls(), call)
			}
			return nil
		})
	}

	const record = "_acme-challenge.b.hosted.test."
	release := hook.Hold()
	c.configure(servers + autoServer("TLS", "b.hosted.test *.b.hosted.test", "hooked"))
	c.reload(c.Nodes...)
	c.Await("the first record", func() error { return zone.checkCount(record, 1) })
	c.Leader().Kill()
	release()
	c.awaitServed("any.b.hosted.test")
	c.endpoint.checkOrders(t, 2)
	c.Await("the cleanup", func() error { return zone.checkCount(record, 0) })
}

// TestWildcardGuide runs the first example of docs/guides/wildcard-certificates.md with the test's CA and name servers.
func TestWildcardGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	hook := harness.NewDNSHook(t)
	zone := startHostedZone(t, ca, hook.Values)
	e := ca.newEndpoint(t)
	w := &harness.WeirProcess{Dir: program.PublicTempDir(t), Addr: harness.FreeAddress(t)}
	addr := harness.FreeAddress(t)
	conf := strings.NewReplacer(
		config.LetsEncryptURI, e.URL+directoryPath+"?"+e.id+"; ssl_trusted_certificate "+e.trusted,
		"/usr/local/bin/dns-hook", hook.Program,
		"example.com", "hosted.test",
		"listen 443", "listen "+addr,
		"http {", "http { access_log off; "+zone.resolverLine()+"server { listen "+w.Addr+"; }",
	).Replace(harness.CodeBlocks(t, "docs/guides/wildcard-certificates.md", "")[0].Text)
	if !strings.Contains(conf, e.URL) || strings.Count(conf, "://") != 1 {
		t.Fatalf("the site must use only the test's CA:\n%s", conf)
	}
	w.ReplaceConf(t, "error_log error.log; pid weir.pid; data data; "+conf)
	w.Start(t)
	for _, name := range []string{"hosted.test", "any.hosted.test"} {
		if err := harness.WaitFor(t.Context(), func() error {
			_, err := ca.handshake(addr, name)
			return err
		}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	e.checkOrders(t, 1)
}

// TestACMEDNSHookFailures checks that the CA is not asked to validate a record that is missing, and that the operator learns why.
func TestACMEDNSHookFailures(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	zone := startHostedZone(t, c.ca, func(string, time.Duration) []string { return nil })
	c.endpoint.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		if strings.HasPrefix(r.URL.Path, challengePath) {
			t.Error("the CA was asked to validate")
		}
		ca.ServeHTTP(w, r)
	})
	for _, n := range c.Nodes {
		n.MainConf = "acme_dns_hook idle /bin/true; acme_dns_hook broken /bin/ls; env LC_ALL=C;"
	}
	c.configure(zone.resolverLine() +
		c.endpoint.issuer("idle", "dns_hook idle timeout=1s;") + autoServer("TLS", "*.a.hosted.test", "idle") +
		c.endpoint.issuer("broken", "dns_hook broken;") + autoServer("TLS", "*.b.hosted.test", "broken"))
	c.Start()
	n := c.Nodes[0]
	n.AwaitOutput("the authoritative name server ns1.hosted.test. lacks the TXT record of _acme-challenge.a.hosted.test. after 1s", "cert", "list")
	n.AwaitOutput(`the DNS hook "broken" failed for "present _acme-challenge.b.hosted.test.": exit status 2: /bin/ls: `, "cert", "list")
}

// TestACMEDNSPersist creates the record that weir prints, and gets a wildcard and its renewal without any access to the DNS.
func TestACMEDNSPersist(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	var records sync.Map
	zone := startHostedZone(t, c.ca, func(name string, _ time.Duration) []string {
		if value, ok := records.Load(name); ok {
			return []string{value.(string)}
		}
		return nil
	})
	c.configure(zone.resolverLine() + c.endpoint.issuer("persist", "challenge dns-persist-01;") + autoServer("TLS", "hosted.test *.hosted.test", "persist"))
	c.Start()
	n := c.Nodes[0]
	n.AwaitOutput("; create this record: _validation-persist.hosted.test. TXT ", "cert", "list")
	out := n.CLI("cert", "dns-record")
	record, err := dns.NewRR(out)
	if err != nil || strings.Count(strings.TrimSpace(out), "\n") != 0 {
		t.Fatalf("want one record, got %q: %v", out, err)
	}
	records.Store(record.Header().Name, strings.Join(record.(*dns.TXT).Txt, ""))
	for serial, i := "", 0; i < 2; i++ {
		n.CLI("cert", "renew", "hosted.test")
		serial = c.awaitReplaced("any.hosted.test", serial)
	}
}

func TestACMEDNSPersistNamesTheSupportedDrafts(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	zone := startHostedZone(t, c.ca, func(string, time.Duration) []string { return nil })
	c.endpoint.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		response := httptest.NewRecorder()
		ca.ServeHTTP(response, r)
		maps.Copy(w.Header(), response.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(response.Code)
		fmt.Fprint(w, strings.ReplaceAll(response.Body.String(), "issuer-domain-names", "issuerDomainNames")) // as in a later draft
	})
	c.configure(zone.resolverLine() + c.endpoint.issuer("persist", "challenge dns-persist-01;") + autoServer("TLS", "hosted.test", "persist"))
	c.Start()
	c.Nodes[0].AwaitOutput("failed", "cert", "list")
	c.Nodes[0].AwaitOutput("not in the form of drafts 00 and 01", "cert", "dns-record")
}

// awaitReplaced waits until all running nodes serve a certificate with another serial number than old, and returns that.
func (c *acmeCluster) awaitReplaced(name, old string) (serial string) {
	c.T.Helper()
	c.Await("a new certificate for "+name, func() error {
		serial = c.awaitServed(name)
		if serial == old {
			return fmt.Errorf("it still has the serial number %s", old)
		}
		return nil
	})
	return serial
}

// cloudflareMock implements the operations of Cloudflare's API (version 4) that weir needs, as its reference describes them: List Zones,
// and List, Create and Delete DNS Record.
type cloudflareMock struct {
	mu      sync.Mutex
	records []*cloudflareRecord
	created int
}

type cloudflareRecord struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	created time.Time
}

const (
	cloudflareToken   = "a-token_for-the-mock"
	cloudflareRecords = "/client/v4/zones/023e105f4ecef8ad9ca31a8372d0c353/dns_records"
)

func (m *cloudflareMock) values(name string, minAge time.Duration) (values []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.records {
		if r.Name+"." == name && time.Since(r.created) >= minAge {
			values = append(values, strings.Trim(r.Content, `"`))
		}
	}
	return values
}

func (m *cloudflareMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	result, status, code := m.handle(r)
	envelope := map[string]any{"success": code == 0, "errors": []any{}, "messages": []any{}, "result": result}
	if code != 0 {
		envelope["errors"] = []any{map[string]any{"code": code, "message": result}}
		envelope["result"] = nil
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(envelope) // weir reports a lost response
}

// handle returns the result, or the message and the code of an error.
func (m *cloudflareMock) handle(r *http.Request) (result any, status, code int) {
	query := r.URL.Query()
	switch route := r.Method + " " + r.URL.Path; {
	case r.Header.Get("Authorization") != "Bearer "+cloudflareToken:
		return "Invalid access token", http.StatusForbidden, 9109
	case route == "GET /client/v4/zones" && query.Get("name") == "hosted.test":
		return []any{map[string]string{"id": "023e105f4ecef8ad9ca31a8372d0c353", "name": "hosted.test"}}, http.StatusOK, 0
	case route == "GET /client/v4/zones":
		return []any{}, http.StatusOK, 0
	case route == "GET "+cloudflareRecords:
		return slices.DeleteFunc(slices.Clone(m.records), func(record *cloudflareRecord) bool {
			return record.Name != query.Get("name") || !strings.Contains(record.Content, query.Get("content.contains"))
		}), http.StatusOK, 0
	case route == "POST "+cloudflareRecords:
		return m.create(r)
	case strings.HasPrefix(route, "DELETE "+cloudflareRecords+"/"):
		id := strings.TrimPrefix(r.URL.Path, cloudflareRecords+"/")
		m.records = slices.DeleteFunc(m.records, func(record *cloudflareRecord) bool { return record.ID == id })
		return map[string]string{"id": id}, http.StatusOK, 0
	}
	return "No route for that URI", http.StatusNotFound, 7000
}

func (m *cloudflareMock) create(r *http.Request) (result any, status, code int) {
	record := &cloudflareRecord{created: time.Now()}
	if err := json.NewDecoder(r.Body).Decode(record); err != nil || record.Type != "TXT" || (record.TTL != 1 && record.TTL < 60) {
		return "DNS Validation Error", http.StatusBadRequest, 1004
	}
	record.Name = strings.TrimSuffix(record.Name, ".hosted.test") + ".hosted.test"
	m.created++
	record.ID = fmt.Sprintf("%032x", m.created)
	m.records = append(m.records, record)
	return record, http.StatusOK, 0
}

// startProxy starts an HTTPS proxy that answers every tunnel itself, as api.cloudflare.com. It returns the env directives for weir.
func (m *cloudflareMock) startProxy(t *testing.T, ca *testCA) string {
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "api.cloudflare.com")
	certificate, parseErr := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil || parseErr != nil {
		t.Fatal(err, parseErr)
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil || r.Host != "api.cloudflare.com:443" {
			t.Errorf("a tunnel to %s: %v", r.Host, err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\n\r\n")
		tunnel := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{certificate}})
		defer tunnel.Close()
		if request, err := http.ReadRequest(bufio.NewReader(tunnel)); err == nil {
			response := httptest.NewRecorder()
			m.ServeHTTP(response, request)
			_ = response.Result().Write(tunnel) // weir reports a lost response
		}
	}))
	t.Cleanup(proxy.Close)
	return fmt.Sprintf("env HTTPS_PROXY=%s; env SSL_CERT_FILE=%s;", proxy.URL, ca.writeFile("cloudflare.crt", pair.Certificate))
}

func TestACMECloudflare(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	mock := &cloudflareMock{}
	zone := startHostedZone(t, c.ca, mock.values)
	env := mock.startProxy(t, c.ca)
	for _, n := range c.Nodes {
		n.MainConf = env
	}
	tokenFile := c.ca.writeFile("token", []byte("\ufeff"+cloudflareToken+"\r\n"))
	c.configure(zone.resolverLine() + c.endpoint.issuer("cloudflare", "dns_cloudflare "+tokenFile+";") +
		autoServer("TLS", "a.b.hosted.test *.a.b.hosted.test", "cloudflare") + autoServer("TLS", "*.elsewhere.test", "cloudflare") +
		c.endpoint.issuer("revoked", "dns_cloudflare data:an-old-token;") + autoServer("TLS", "*.c.hosted.test", "revoked"))
	c.Start()
	c.awaitServed("any.a.b.hosted.test")
	if err := zone.checkCount("_acme-challenge.a.b.hosted.test.", 0); err != nil {
		t.Error(err)
	}
	c.Nodes[0].AwaitOutput("the token can read no Cloudflare zone for _acme-challenge.elsewhere.test.", "cert", "list")
	c.Nodes[0].AwaitOutput("Invalid access token", "cert", "list")
}

// TestSharedConfigCannotNameDNSHookProgram checks that a version can only refer to the hooks of the nodes' own files.
func TestSharedConfigCannotNameDNSHookProgram(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 1)
	n := c.Nodes[0]
	n.MainConf = "shared_config { ports 1-65535; }"
	n.HTTP = "server { listen " + n.Addr + "; }"
	n.WriteConf()
	c.Start()
	dir := t.TempDir()
	harness.WriteTree(t, dir, map[string]string{"site.conf": "acme_dns_hook h /bin/true; http { access_log off; " + n.HTTP +
		"acme_issuer ca { uri https://" + loopback.RefusingAddr(t).String() + "; dns_hook h; } " + autoServer(harness.FreeAddress(t), "*.a.test", "") + "}"})
	n.AwaitOutput(`unknown DNS hook "h"`, "config", "apply", dir+"/site.conf", "--now")
	out, err := exec.Command(c.Binary, "config", "check", dir+"/site.conf").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "that its own file defines the DNS hook h") {
		t.Errorf("weir config check: %s, %v", out, err)
	}
}
