package protocols

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// exchangeLine sends a line and returns the server's response line.
func exchangeLine(t *testing.T, c *lbtest.Client, line string) string {
	t.Helper()
	c.Send(line + "\n")
	return fixture.ReadLine(t, c)
}

// TestStream checks that the server can speak first, and that a session outlives its configuration.
func TestStream(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	two := fixture.StartLineServer(t, "two")
	b := lbtest.Start(t, fixture.StreamConf("server { listen 127.0.0.1:9000; proxy_pass %s; }", one.Addr()))
	c := b.Dial("127.0.0.1:9000")
	if name := fixture.ReadLine(t, c); name != "one" {
		t.Errorf("greeting: got %q, want one", name)
	}
	retired, err := b.Reload(fixture.StreamConf("upstream u { server %s; } server { listen 127.0.0.1:9000; proxy_pass u; }", two.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	<-retired // does not wait for sessions
	if got := exchangeLine(t, c, "a"); got != "one a" {
		t.Errorf("a session that was there before the reload: %q", got)
	}
	if name := fixture.ReadLine(t, b.Dial("127.0.0.1:9000")); name != "two" {
		t.Errorf("a new session: %q", name)
	}
	both := "events {}\nhttp { server { listen 127.0.0.1:9000; } }\nstream { server { listen 127.0.0.1:9000; return a; } }"
	if _, err := b.Reload(both); err == nil || !strings.Contains(err.Error(), "the address is already used in the http block in ") {
		t.Errorf("one address for http and stream: %v", err)
	}
	if _, err := b.Reload("events {}\nhttp {}\n"); err != nil {
		t.Fatal(err)
	}
	if got := exchangeLine(t, c, "b"); got != "one b" {
		t.Errorf("a session whose port is gone: %q", got)
	}
}

// TestStreamLatencyWhoeverSendsFirst checks that the proxy adds no delay, even if the server sends small chunks with
// Nagle's algorithm on, the system default.
func TestStreamLatencyWhoeverSendsFirst(t *testing.T) {
	testtier.Timed(t)
	ln, err := net.Listen("tcp", loopback.FreeAddr(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var greets atomic.Bool
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			conn.(*net.TCPConn).SetNoDelay(false)
			if !greets.Load() {
				conn.Read(make([]byte, 9))
			}
			for _, chunk := range []string{"he", "l", "lo\n"} {
				io.WriteString(conn, chunk)
			}
			io.Copy(io.Discard, conn) // closing now would flush pending data
			conn.Close()
		}
	}()
	b := lbtest.Start(t, fixture.StreamConf("server { listen 127.0.0.1:9000; proxy_pass %s; }", ln.Addr()))
	for _, first := range []bool{false, true} {
		greets.Store(first)
		quickest := time.Hour
		for i := range 9 {
			c := b.Dial("127.0.0.1:9000")
			begun := time.Now()
			if !first {
				c.Send("a\n")
			}
			if got := fixture.ReadLine(t, c); got != "hello" {
				t.Errorf("%q", got)
			}
			if i > 3 { // the first sessions reveal which side sends first
				quickest = min(quickest, time.Since(begun))
			}
			c.Close()
			b.Access.AwaitLines(t, 1)
		}
		if quickest > 30*time.Millisecond { // delayed ACKs take 40 and 200 ms
			t.Errorf("server sends first: %v; its data arrived after %v at best", first, quickest)
		}
	}
}

// TestStreamConnectTimeout checks that a connect timeout fails over to the next server, for each way of connecting.
func TestStreamConnectTimeout(t *testing.T) {
	t.Parallel()
	hanging := loopback.HangingAddr(t)
	next := fixture.StartLineServer(t, "next")
	for _, way := range []string{"", "proxy_socket_keepalive on;", "proxy_download_rate 1m;"} {
		b := lbtest.Start(t, fixture.StreamConf(`upstream u { server %s; server %s backup; }
			server { listen 127.0.0.1:9000; proxy_pass u; proxy_connect_timeout 1s; %s }`, hanging, next.Addr(), way))
		c := b.Dial("127.0.0.1:9000")
		if got := fixture.ReadLine(t, c) + ", " + exchangeLine(t, c, "a"); got != "next, next a" {
			t.Errorf("%q: %q", way, got)
		}
		c.Close()
	}
}

// TestStreamAttempts checks that a server that refuses connections counts as failed and another is tried, backup
// servers last.
func TestStreamAttempts(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	spare := fixture.StartLineServer(t, "spare")
	dead := loopback.RefusingAddr(t)
	b := lbtest.Start(t, fixture.StreamConf(`upstream u { server %s; server %s max_conns=1; server %s backup; }
		server { listen 127.0.0.1:9000; proxy_pass u; }
		server { listen 127.0.0.1:9001; proxy_pass u; proxy_next_upstream off; }
		server { listen 127.0.0.1:9002; proxy_pass %[1]s; }`, dead, one.Addr(), spare.Addr()))
	first := b.Dial("127.0.0.1:9000")
	if name := fixture.ReadLine(t, first); name != "one" {
		t.Errorf("the first session: %q", name)
	}
	if name := fixture.ReadLine(t, b.Dial("127.0.0.1:9001")); name != "spare" {
		t.Errorf("while the only one that lives is full: %q", name)
	}
	b.Dial("127.0.0.1:9002").AwaitClose()
	if got, want := b.Access.AwaitLines(t, 1)[0], "502 0 0 "+dead.String(); got != want {
		t.Errorf("the log of a session without a server: %q, want %q", got, want)
	}
	if log := b.Errors.String(); !strings.Contains(log, "connect() failed (111: Connection refused) while connecting to upstream") {
		t.Errorf("the error log: %s", log)
	}
}

// TestStreamBindDynamic checks that the source address is chosen once per session, or again for each attempt.
func TestStreamBindDynamic(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", loopback.FreeAddr(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for set, want := range map[string]string{"off": "127.0.0.6", "on": "127.0.0.7"} {
		b := lbtest.Start(t, fixture.StreamConf(`map $upstream_addr $own { volatile; default 127.0.0.6; ~, 127.0.0.7; } upstream u { server %s; server %s backup; }
			server { listen 127.0.0.1:9000; proxy_pass u; proxy_bind $own; proxy_bind_dynamic %s; }`, loopback.FreeAddr(t), server.Addr(), set))
		b.Dial("127.0.0.1:9000")
		conn, err := server.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if from := conn.RemoteAddr().(*net.TCPAddr).IP.String(); from != want {
			t.Errorf("proxy_bind_dynamic %s: from %s, not %s", set, from, want)
		}
	}
}

// TestStreamHalfClose checks that with proxy_half_close a client still receives data after closing its side.
func TestStreamHalfClose(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	b := lbtest.Start(t, fixture.StreamConf("server { listen 127.0.0.1:9000; proxy_pass %s; proxy_half_close on; }", one.Addr()))
	conn, err := net.Dial("tcp", b.Addr("127.0.0.1:9000"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, "a\n")
	conn.(*net.TCPConn).CloseWrite()
	conn.SetReadDeadline(time.Now().Add(lbtest.Timeout))
	if all, err := io.ReadAll(conn); err != nil || string(all) != "one\none a\nend\n" {
		t.Errorf("%q, %v", all, err)
	}
	if got, want := b.Access.AwaitLines(t, 1)[0], "200 14 2 "+one.Addr().String(); got != want {
		t.Errorf("the log: %q, want %q", got, want)
	}
}

// TestStreamTimeout checks that sessions end when idle and at shutdown.
func TestStreamTimeout(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	b := lbtest.Start(t, fixture.StreamConf(`server { listen 127.0.0.1:9000; proxy_pass %s; proxy_timeout 50ms; }
		server { listen 127.0.0.1:9001; proxy_pass %[1]s; }`, one.Addr()))
	b.Dial("127.0.0.1:9000").ReadAll() // the timeout may expire before the greeting
	b.Access.AwaitLines(t, 1)
	last := b.Dial("127.0.0.1:9001")
	fixture.ReadLine(t, last)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := b.Drain(ctx); err == nil {
		t.Error("Drain did not wait for an open session")
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	last.AwaitClose()
}

// TestStreamBulk transfers bulk data both ways with backpressure, by splice and by copying.
func TestStreamBulk(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"proxy_upload_rate 0;", "proxy_upload_rate 1000m;"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			ln, err := net.Listen("tcp", loopback.FreeAddr(t).String())
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			go func() {
				if conn, err := ln.Accept(); err == nil {
					defer conn.Close()
					io.Copy(conn, conn)
				}
			}()
			b := lbtest.Start(t, fixture.StreamConf("server { listen 127.0.0.1:9000; proxy_pass %s; proxy_half_close on; %s }", ln.Addr(), way))
			checkEcho(t, b.Addr("127.0.0.1:9000"), 16<<20)
		})
	}
}

// checkEcho sends size bytes and checks that they come back.
func checkEcho(t *testing.T, addr string, size int) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	chunk := make([]byte, 1<<16)
	for i := range chunk {
		chunk[i] = byte(i * 7)
	}
	go func() {
		for range size / len(chunk) {
			if _, err := conn.Write(chunk); err != nil {
				return
			}
		}
		conn.(*net.TCPConn).CloseWrite()
	}()
	conn.SetReadDeadline(time.Now().Add(lbtest.Timeout))
	got := make([]byte, len(chunk))
	for total := 0; total < size; total += len(chunk) {
		if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, chunk) {
			t.Fatalf("after %d bytes: %v", total, err)
		}
	}
	if n, err := conn.Read(got); n != 0 || err != io.EOF {
		t.Errorf("final Read = %d, %v; want 0, EOF", n, err)
	}
}

// TestStreamRates checks that data over the rate limit is delayed, even for longer than the idle timeout.
func TestStreamRates(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	b := lbtest.Start(t, fixture.StreamConf(`proxy_download_rate 100; proxy_timeout 800ms;
		server { listen 127.0.0.1:9000; proxy_pass %s; } server { listen 127.0.0.1:9001; proxy_pass %[1]s; proxy_upload_rate 100; proxy_download_rate 0; }`, one.Addr()))
	for _, port := range []string{"127.0.0.1:9000", "127.0.0.1:9001"} {
		c := b.Dial(port)
		fixture.ReadLine(t, c)
		begun := time.Now()
		exchangeLine(t, c, strings.Repeat("a", 90))
		exchangeLine(t, c, "b")
		if time.Since(begun) < 800*time.Millisecond {
			t.Errorf("%s: %v", port, time.Since(begun))
		}
	}
}

// TestStreamNames checks that SNI selects the server, with TLS termination and with TLS passthrough.
func TestStreamNames(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
	fixture.Reload(t, b, fixture.StreamConf(`ssl_certificate open.crt; ssl_certificate_key open.key; ssl_alpn own;
		server { listen 127.0.0.1:9000 ssl; server_name a.test; return a; }
		server { listen 127.0.0.1:9000 ssl; server_name *.b.test; status_zone named; return "b $ssl_server_name $ssl_alpn_protocol"; }
		server { listen 127.0.0.1:9000 ssl; server_name no.test; ssl_reject_handshake on; return c; }
		server { listen 127.0.0.1:9001; ssl_preread on; return "$ssl_preread_server_name"; }
		server { listen 127.0.0.1:9001; server_name x.b.test; proxy_pass unix:%s/s; proxy_ssl_alpn own; }
		server { listen unix:%[1]s/s ssl; server_name x.b.test; return "b $ssl_server_name $ssl_alpn_protocol"; }`, b.Dir))
	for _, port := range []string{"127.0.0.1:9000", "127.0.0.1:9001"} {
		c, err := b.Dial(port).TLS(&tls.Config{ServerName: "x.b.test", InsecureSkipVerify: true, NextProtos: []string{"own"}})
		if err != nil {
			t.Fatal(port, err)
		}
		if got := c.ReadAll(); got != "b x.b.test own" {
			t.Errorf("%s: %q", port, got)
		}
	}
	if _, err := b.Dial("127.0.0.1:9000").TLS(&tls.Config{ServerName: "no.test", InsecureSkipVerify: true}); err == nil {
		t.Error("the handshake succeeded, want it rejected")
	}
	if done, failed := b.ProcessStats().StreamZones["named"].TLS.HandshakeCounts(); done != 1 || failed != 0 {
		t.Errorf("%d handshakes and %d that failed are counted", done, failed)
	}
	plain := b.Dial("127.0.0.1:9001")
	plain.Send("no TLS")
	if got := plain.ReadAll(); got != "" {
		t.Errorf("server name of non-TLS input = %q, want none", got)
	}
}

// TestStreamHealth checks that a server that fails its expect check gets no new sessions and loses existing ones.
func TestStreamHealth(t *testing.T) {
	t.Parallel()
	one := fixture.StartLineServer(t, "one")
	two := fixture.StartLineServer(t, "two")
	const rest = `match greeting { send "a\\x0a"; expect %q; }
		upstream u { zone u 64k; server %s; server %s backup; }
		server { listen 127.0.0.1:9000; proxy_pass u; proxy_session_drop on; health_check interval=20ms match=greeting; health_check_timeout 1s; }`
	b := lbtest.Start(t, fixture.StreamConf(rest, "one a", one.Addr(), two.Addr()))
	c := b.Dial("127.0.0.1:9000")
	if name := fixture.ReadLine(t, c); name != "one" {
		t.Errorf("a healthy one: %q", name)
	}
	fixture.Reload(t, b, fixture.StreamConf(rest, "two a", one.Addr(), two.Addr()))
	c.AwaitClose()
	if name := fixture.ReadLine(t, b.Dial("127.0.0.1:9000")); name != "two" {
		t.Errorf("with one unhealthy server: got %q, want two", name)
	}
}

// TestStreamHealthProxyProtocol checks that probes send a PROXY header without addresses to servers that expect one.
func TestStreamHealthProxyProtocol(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ set, check, want string }{
		{"on", "", "PROXY UNKNOWN\r\nhello"},
		{"v2", "", "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00hello"}, // the LOCAL command
		{"on", "udp", "PROXY UNKNOWN\r\nhello"},
	} {
		tcp, err := net.Listen("tcp", loopback.FreeAddr(t).String())
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		received := make(chan string, 100)
		go func() {
			got := make([]byte, 100)
			if n, _, err := udp.ReadFrom(got); err == nil {
				received <- string(got[:n])
			}
		}()
		go func() {
			got := make([]byte, len(c.want))
			if conn, err := tcp.Accept(); err == nil {
				defer conn.Close()
				n, _ := io.ReadFull(conn, got)
				received <- string(got[:n])
			}
		}()
		lbtest.Start(t, fixture.StreamConf(`match greeting { send hello; }
			upstream u { zone u 64k; server %s; }
			server { listen 127.0.0.1:9000 %s; proxy_pass u; proxy_protocol %s; health_check %[2]s match=greeting; health_check_timeout 1s; }`,
			tcp.Addr(), c.check, c.set))
		if got := <-received; got != c.want {
			t.Errorf("proxy_protocol %s, %s: %q", c.set, c.check, got)
		}
	}
}

// TestStreamPass checks that a passed session ends when its server closes, even if the client stays connected.
func TestStreamPass(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.WriteKeyPair(t, b, "open", fixture.ECKey(t))
	fixture.Reload(t, b, fmt.Sprintf("http { access_log off; keepalive_timeout 20ms; server { listen unix:%[1]s/s; return 200 $scheme; } }\n", b.Dir)+
		fixture.StreamConf(`server { listen 127.0.0.1:9000; pass unix:%s/s; }
			server { listen 127.0.0.1:9001 ssl; ssl_certificate open.crt; ssl_certificate_key open.key; pass unix:%[1]s/s; }`, b.Dir))
	const rawRequest = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
	plain := b.Dial("127.0.0.1:9000")
	plain.Send(rawRequest)
	b.Access.AwaitLines(t, 1)
	if got := plain.ReadAll(); !strings.HasSuffix(got, "\r\n\r\nhttp") {
		t.Errorf("%q", got)
	}
	secure, err := b.Dial("127.0.0.1:9001").TLS(&tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	secure.Send(rawRequest)
	b.Access.AwaitLines(t, 2)
	if got := secure.ReadAll(); !strings.HasSuffix(got, "\r\n\r\nhttps") {
		t.Errorf("%q", got)
	}
}

func TestStreamPassKeepsTheProxyHeader(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.Reload(t, b, fmt.Sprintf(`http { server { listen unix:%s/s; return 200 "$proxy_protocol_addr $proxy_protocol_server_port"; } }`, b.Dir)+
		fixture.StreamConf(`server { listen 127.0.0.1:9000 proxy_protocol; pass unix:%s/s; }`, b.Dir))
	c := b.Dial("127.0.0.1:9000")
	c.Send("PROXY TCP4 192.0.2.9 192.0.2.10 5000 444\r\nGET / HTTP/1.0\r\n\r\n")
	if got := c.ReadAll(); !strings.HasSuffix(got, "\r\n\r\n192.0.2.9 444") {
		t.Errorf("%q", got)
	}
}

// TestStreamPreread checks that an MQTT CONNECT is parsed however it is fragmented, and that an oversized or missing
// one ends the session.
func TestStreamPreread(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, fixture.StreamConf(`mqtt_preread on; preread_buffer_size 64; preread_timeout 20s;
		server { listen 127.0.0.1:9000; return "$mqtt_preread_clientid $mqtt_preread_username"; }
		server { listen 127.0.0.1:9001; preread_timeout 50ms; return a; }`))
	c := b.Dial("127.0.0.1:9000")
	for _, part := range []string{"\x10\x13\x00\x04MQ", "TT\x04\x82\x00\x3c\x00\x02id", "\x00\x03usr"} {
		c.Send(part)
	}
	if got := c.ReadAll(); got != "id usr" {
		t.Errorf("%q", got)
	}
	long := b.Dial("127.0.0.1:9000")
	long.Send("\x10\xff\x01\x00\x04MQTT\x04\x02\x00\x3c\x01\x00" + strings.Repeat("i", 100))
	long.AwaitClose()
	b.Dial("127.0.0.1:9001").AwaitClose()
	if log := strings.Join(b.Access.AwaitLines(t, 3), "\n"); !strings.Contains(log, "400 0 64") {
		t.Errorf("the log: %s", log)
	}
}

// TestStreamMQTT checks that mqtt_set_connect rewrites the CONNECT packet.
func TestStreamMQTT(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", loopback.FreeAddr(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	b := lbtest.Start(t, fixture.StreamConf(`mqtt on; mqtt_preread on; mqtt_buffers 2 100; server { listen 127.0.0.1:9000; proxy_pass %s;
		mqtt_set_connect clientid "$mqtt_preread_clientid@$remote_addr"; mqtt_set_connect username u; mqtt_set_connect password ""; }`, server.Addr()))
	c := b.Dial("127.0.0.1:9000")
	for _, part := range []string{"\x10\x0e\x00\x04MQ", "TT\x04\x02\x00\x3c\x00\x02id", "\x30\x01x"} {
		c.Send(part)
	}
	conn, err := server.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const want = "\x10\x1d\x00\x04MQTT\x04\xc2\x00\x3c\x00\x0cid@127.0.0.1\x00\x01u\x00\x00\x30\x01x"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != want {
		t.Errorf("%q %v, want %q", got, err, want)
	}
	for _, bad := range []string{"GET / HTTP/1.1\r\n", "\x10\xff\x01\x00\x04MQTT\x04\x02\x00\x3c\x00\x05hello" + strings.Repeat("i", 300)} {
		c := b.Dial("127.0.0.1:9000")
		c.Send(bad)
		c.AwaitClose()
	}
	if log := strings.Join(b.Access.AwaitLines(t, 2), "\n"); strings.Count(log, "400 0 ") != 2 {
		t.Errorf("the log: %s", log)
	}
}

// TestStreamResolve checks that DNS adds and removes servers while sessions are open.
func TestStreamResolve(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} stream { resolver 127.0.0.1; upstream app { zone app 64k; least_time first_byte inflight; server app.example resolve service=http slow_start=1s; }
		server { listen 127.0.0.1:8080; proxy_pass app; status_zone sessions; } }`)
	for _, name := range []string{"one", "two"} {
		fixture.SetSRVAnswer(t, b, lbtest.StartBackend(t, func(c *lbtest.Call) { c.Respond(200, name); c.Close() }))
		if r := b.Get(fixture.Addr, "/"); r.Body != name {
			t.Errorf("%s: %v", name, r)
		}
	}
	zone := b.ProcessStats().StreamZones["sessions"]
	lbtest.Await(t, func() bool { return zone.Counts().Statuses[200] == 2 }, func() string { return fmt.Sprintf("%+v", zone.Counts()) })
	if c := zone.Counts(); c.Received == 0 || c.Sent == 0 || c.Processing != 0 {
		t.Errorf("%+v", c)
	}
}
