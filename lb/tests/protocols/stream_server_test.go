package protocols

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/lb/lbtest"
)

// serverCertificate returns a TLS configuration with the key pair that writeKeyPair stored under name.
func serverCertificate(t *testing.T, b *lbtest.Balancer, name string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(b.Dir, name+".crt"), filepath.Join(b.Dir, name+".key"))
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

// startTLSLineServer is startLineServer behind TLS.
func startTLSLineServer(t *testing.T, name string, conf *tls.Config) *fixture.LineServer {
	t.Helper()
	ln, err := tls.Listen("tcp", loopback.FreeAddr(t).String(), conf)
	if err != nil {
		t.Fatal(err)
	}
	return fixture.ServeLines(t, name, ln)
}

// dialSNI opens a TLS session for a server name and returns the first line, or "" if the session is refused.
func dialSNI(t *testing.T, b *lbtest.Balancer, addr, name string) (*lbtest.Client, string) {
	t.Helper()
	c, err := b.Dial(addr).TLS(&tls.Config{ServerName: name, InsecureSkipVerify: true})
	if err != nil {
		return nil, ""
	}
	line, _ := bufio.NewReader(c).ReadString('\n')
	return c, strings.TrimSpace(line)
}

// TestStreamNamedServerRules checks that a server selected by SNI enforces its own access rules and limits, in addition to
// those of the default server, and that an inherited limit counts a session once.
func TestStreamNamedServerRules(t *testing.T) {
	t.Parallel()
	for mode, options := range map[string][2]string{"ssl": {"ssl", ""}, "ssl_preread": {"", "ssl_preread on;"}} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := lbtest.New(t)
			fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
			backend := fixture.StartLineServer(t, "one")
			if mode == "ssl_preread" {
				backend = startTLSLineServer(t, "one", serverCertificate(t, b, "open"))
			}
			fixture.Reload(t, b, fixture.StreamConf(`ssl_certificate open.crt; ssl_certificate_key open.key; %[2]s
				limit_conn_zone $remote_addr zone=addr:64k; limit_conn_zone $server_name zone=name:64k; limit_conn addr 3;
				server { listen 127.0.0.1:9000 %[1]s; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9000; server_name denied.test; deny all; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9000; server_name single.test; limit_conn name 1; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9000; server_name strict.test; limit_conn addr 1; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9000; server_name inherits.test; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9001 %[1]s; deny all; proxy_pass %[3]s; }
				server { listen 127.0.0.1:9001; server_name allowed.test; allow all; proxy_pass %[3]s; }`, options[0], options[1], backend.Addr()))
			refused := 0
			for _, step := range []struct{ port, name, status string }{
				{"9000", "denied.test", "403"}, {"9000", "DENIED.test", "403"}, {"9001", "allowed.test", "403"},
				{"9000", "single.test", ""}, {"9000", "single.test", "503"}, {"9000", "strict.test", "503"},
				{"9000", "inherits.test", ""}, {"9000", "inherits.test", ""}, {"9000", "inherits.test", "503"},
			} {
				if _, got := dialSNI(t, b, "127.0.0.1:"+step.port, step.name); (got == "one") != (step.status == "") {
					t.Fatalf("%+v: got %q", step, got)
				}
				if step.status == "" {
					continue
				}
				refused++
				if line := b.Access.AwaitLines(t, refused)[refused-1]; !strings.HasPrefix(line, step.status) {
					t.Fatalf("%+v: logged %q", step, line)
				}
			}
		})
	}
}

// TestStreamRecoveredServer checks that a successful connect clears a server's failures while the session is still open.
func TestStreamRecoveredServer(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	spare := fixture.StartLineServer(t, "spare")
	fixture.Reload(t, b, fixture.StreamConf(`upstream u { server unix:%s/s fail_timeout=1s; server %s backup; }
		server { listen 127.0.0.1:9000; proxy_pass u; }`, b.Dir, spare.Addr()))
	greeting := func() string { return fixture.ReadLine(t, b.Dial("127.0.0.1:9000")) }
	if got := greeting(); got != "spare" {
		t.Fatalf("while the primary is down: %q", got)
	}
	ln, err := net.Listen("unix", b.Dir+"/s")
	if err != nil {
		t.Fatal(err)
	}
	fixture.ServeLines(t, "primary", ln)
	lbtest.Await(t, func() bool {
		c := b.Dial("127.0.0.1:9000")
		return fixture.ReadLine(t, c) == "primary" || c.Close() != nil
	}, b.Errors.String)
	for range 5 {
		if got := greeting(); got != "primary" {
			t.Fatalf("after the primary has recovered: %q", got)
		}
	}
}

// TestStreamVariables covers variables and directives that must work in stream as they do in http.
func TestStreamVariables(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
	fixture.Reload(t, b, fixture.StreamConf(`limit_conn_zone $key zone=z:64k; log_format last $upstream_last_addr;
		map $ssl_server_name $mapped { default none; a.test mapped; }
		server { listen 127.0.0.1:9000 ssl; server_name first.test a.test; set $file open; set $copy $mapped;
			ssl_certificate $file.crt; ssl_certificate_key $file.key; return "$server_name $copy\n"; }
		server { listen 127.0.0.1:9001; set $key k; limit_conn z 1; return $limit_conn_status; }
		server { listen 127.0.0.1:9002; proxy_pass unix:%[1]s/s; proxy_ssl on; proxy_ssl_alpn $empty $offer;
			set $empty ""; set $offer own; access_log port-$protocol.log last; }
		server { listen unix:%[1]s/s ssl; ssl_certificate open.crt; ssl_certificate_key open.key; ssl_alpn own; return $ssl_alpn_protocol; }
		server { listen 127.0.0.1:9003 ssl; ssl_reject_handshake on; access_log none.log told; }
		server { listen 127.0.0.1:9004; server_name a.test; access_log none.log told; }`, b.Dir))
	if _, got := dialSNI(t, b, "127.0.0.1:9000", "a.test"); got != "first.test mapped" {
		t.Errorf("$server_name and set with TLS: %q", got)
	}
	if got := b.Dial("127.0.0.1:9001").ReadAll(); got != "PASSED" {
		t.Errorf("limit_conn with a key from set: %q", got)
	}
	if got := b.Dial("127.0.0.1:9002").ReadAll(); got != "own" {
		t.Errorf("proxy_ssl_alpn with variables: %q", got)
	}
	lbtest.FileLog(b.Dir+"/port-TCP.log").Await(t, "unix:"+b.Dir+"/s")
	dialSNI(t, b, "127.0.0.1:9003", "a.test")
	b.Dial("127.0.0.1:9004").AwaitClose()
	for _, line := range lbtest.FileLog(b.Dir+"/none.log").AwaitLines(t, 2) {
		if line != "500 0 0 -" {
			t.Errorf("a server without a handler logged %q", line)
		}
	}
}

// TestStreamOwnServerNameVariable checks that a configuration may still define $server_name itself.
func TestStreamOwnServerNameVariable(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, fixture.StreamConf(`map $protocol $server_name { TCP own; } server { listen 127.0.0.1:9000; server_name a; return $server_name; }`))
	if got := b.Dial("127.0.0.1:9000").ReadAll(); got != "own" {
		t.Errorf("got %q", got)
	}
}

// TestStreamProxySSLNameFromVariable checks that proxy_ssl_name defaults to the host that a proxy_pass with variables yields.
func TestStreamProxySSLNameFromVariable(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
	fixture.Reload(t, b, fixture.StreamConf(`upstream backend.test { server unix:%[1]s/s; }
		server { listen 127.0.0.1:9000; set $to backend.test; proxy_pass $to; proxy_ssl on; proxy_ssl_server_name on; }
		server { listen unix:%[1]s/s ssl; ssl_certificate open.crt; ssl_certificate_key open.key; return $ssl_server_name; }`, b.Dir))
	if got := b.Dial("127.0.0.1:9000").ReadAll(); got != "backend.test" {
		t.Errorf("SNI %q", got)
	}
}

func TestStreamExpectIgnoresCase(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	two := fixture.StartLineServer(t, "two")
	b := lbtest.New(t)
	for _, step := range []struct{ expect, log string }{{"~ ONE", "peer is unhealthy"}, {"~* ONE", "peer is healthy"}} {
		fixture.Reload(t, b, fixture.StreamConf(`match m { expect %s; } upstream u { zone u 64k; server %s; server %s; }
			server { listen 127.0.0.1:9000; proxy_pass u; health_check mandatory match=m; health_check_timeout 300ms; }`, step.expect, one.Addr(), two.Addr()))
		b.Errors.Await(t, step.log)
	}
}

// TestStreamRateChunks checks that no more than one second's worth passes at once: the session ends long before the next is due.
func TestStreamRateChunks(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", loopback.FreeAddr(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	b := lbtest.Start(t, fixture.StreamConf("server { listen 127.0.0.1:9000; proxy_pass %s; proxy_upload_rate 100; }", ln.Addr()))
	b.Dial("127.0.0.1:9000").Send(strings.Repeat("a", 16<<10))
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if n, err := conn.Read(make([]byte, 16<<10)); err != nil || n > 100*int(lbtest.Timeout.Seconds()) {
		t.Errorf("read %d bytes at once, %v", n, err)
	}
}

// TestStreamDropOnChangedProxyPass checks that proxy_session_drop ends the sessions that a reload routes elsewhere, and only those.
func TestStreamDropOnChangedProxyPass(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	two := fixture.StartLineServer(t, "two")
	conf := func(address, name string) string {
		return fixture.StreamConf(`proxy_session_drop on; upstream a { server %[1]s; } upstream b { server %[2]s; }
			server { listen 127.0.0.1:9000; proxy_pass %[3]s; } server { listen 127.0.0.1:9001; proxy_pass %[4]s; }
			server { listen 127.0.0.1:9002; set $to %[4]s; proxy_pass $to; }
			server { listen 127.0.0.1:9003; set $to a; proxy_pass $to; }`, one.Addr(), two.Addr(), address, name)
	}
	b := lbtest.Start(t, conf(one.Addr().String(), "a"))
	var clients []*lbtest.Client
	for i := range 4 {
		clients = append(clients, b.Dial(fmt.Sprint("127.0.0.1:900", i)))
		exchangeLine(t, clients[i], "relayed")
		fixture.ReadLine(t, clients[i])
	}
	fixture.Reload(t, b, conf(two.Addr().String(), "b"))
	for _, c := range clients[:3] {
		c.AwaitClose()
	}
	if got := exchangeLine(t, clients[3], "x"); got != "one x" {
		t.Errorf("a session whose route has not changed: %q", got)
	}
}

// TestStreamLogsAsNginx checks that $upstream_bytes_sent includes the PROXY header, and that a rejected handshake logs
// its SNI name.
func TestStreamLogsAsNginx(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, fixture.StreamConf(`log_format own "$status $ssl_server_name $upstream_bytes_sent"; proxy_protocol v2;
		server { listen 127.0.0.1:9000 ssl; ssl_reject_handshake on; access_log own.log own; }
		server { listen 127.0.0.1:9001; proxy_pass %s; access_log own.log own; }
		server { listen 127.0.0.1:9001 udp; proxy_pass %s; proxy_responses 1; access_log own.log own; }`,
		fixture.StartLineServer(t, "one").Addr(), fixture.StartPacketServer(t, "one")))
	log := lbtest.FileLog(b.Dir + "/own.log")
	dialSNI(t, b, "127.0.0.1:9000", "a.test")
	log.Await(t, "500 a.test -\n")
	c := b.Dial("127.0.0.1:9001")
	fixture.ReadLine(t, c)
	c.Close()
	log.Await(t, "200 - 28\n")
	fixture.DialPackets(t, b, "127.0.0.1:9001").RoundTrip("abc")
	log.Await(t, "200 - 31\n")
}
