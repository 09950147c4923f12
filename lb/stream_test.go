package lb_test

import (
	"bufio"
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

	"github.com/weir-lb/weir/cluster-test/loopback"
	"github.com/weir-lb/weir/lb/lbtest"
)

// lineServer greets each client with its name, and answers each line with name and line.
type lineServer struct {
	net.Listener
	name  string
	conns atomic.Int32 // that are open
	total atomic.Int32
}

func startLineServer(t *testing.T, name string) *lineServer {
	t.Helper()
	ln, err := net.Listen("tcp", loopback.Free(t).String())
	if err != nil {
		t.Fatal(err)
	}
	return serveLines(t, name, ln)
}

func serveLines(t *testing.T, name string, ln net.Listener) *lineServer {
	s := &lineServer{Listener: ln, name: name}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			s.conns.Add(1)
			s.total.Add(1)
			go s.serve(conn)
		}
	}()
	return s
}

func (s *lineServer) serve(conn net.Conn) {
	defer s.conns.Add(-1)
	defer conn.Close()
	fmt.Fprintf(conn, "%s\n", s.name)
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		fmt.Fprintf(conn, "%s %s\n", s.name, lines.Text())
	}
	io.WriteString(conn, "end\n") // which a client that has only ended its side still gets
}

// says asks the server behind c, and tells its name.
func says(t *testing.T, c *lbtest.Client, line string) string {
	t.Helper()
	c.Send(line + "\n")
	return readLine(t, c)
}

func readLine(t *testing.T, c *lbtest.Client) string {
	t.Helper()
	var line []byte
	one := make([]byte, 1)
	for {
		if _, err := io.ReadFull(c, one); err != nil {
			t.Fatalf("%q, then %v", line, err)
		}
		if one[0] == '\n' {
			return string(line)
		}
		line = append(line, one[0])
	}
}

func streamConf(rest string, a ...any) string {
	return "events {}\nstream {\nlog_format told '$status $bytes_sent $bytes_received $upstream_addr'; access_log access.log told;\n" + fmt.Sprintf(rest, a...) + "\n}\n"
}

// TestStream: the server speaks first, and a session outlives the configuration in which it began.
func TestStream(t *testing.T) {
	t.Parallel()
	one, two := startLineServer(t, "one"), startLineServer(t, "two")
	b := lbtest.Start(t, streamConf("server { listen 127.0.0.1:9000; proxy_pass %s; }", one.Addr()))
	begun := time.Now()
	c := b.Dial("127.0.0.1:9000")
	if name := readLine(t, c); name != "one" || time.Since(begun) > 90*time.Millisecond && !testing.Short() {
		t.Errorf("%q greets after %v", name, time.Since(begun))
	}
	retired, err := b.Reload(streamConf("upstream u { server %s; } server { listen 127.0.0.1:9000; proxy_pass u; }", two.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	<-retired // which does not wait for sessions
	if got := says(t, c, "a"); got != "one a" {
		t.Errorf("a session that was there before the reload: %q", got)
	}
	if name := readLine(t, b.Dial("127.0.0.1:9000")); name != "two" {
		t.Errorf("a new session: %q", name)
	}
	both := "events {}\nhttp { server { listen 127.0.0.1:9000; } }\nstream { server { listen 127.0.0.1:9000; return a; } }"
	if _, err := b.Reload(both); err == nil || !strings.Contains(err.Error(), "a server of http has it in ") {
		t.Errorf("one address for http and stream: %v", err)
	}
	if _, err := b.Reload("events {}\nhttp {}\n"); err != nil {
		t.Fatal(err)
	}
	if got := says(t, c, "b"); got != "one b" {
		t.Errorf("a session whose port is gone: %q", got)
	}
}

// TestStreamOpener: sessions are as quick as without a proxy, whoever speaks first, also where a server answers in small pieces
// and sends one when the one before has been acknowledged, as systems do by default.
func TestStreamOpener(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", loopback.Free(t).String())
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
			for _, piece := range []string{"he", "l", "lo\n"} {
				io.WriteString(conn, piece)
			}
			io.Copy(io.Discard, conn) // ending now would send what waits
			conn.Close()
		}
	}()
	b := lbtest.Start(t, streamConf("server { listen 127.0.0.1:9000; proxy_pass %s; }", ln.Addr()))
	for _, first := range []bool{false, true} {
		greets.Store(first)
		quickest := time.Hour
		for i := range 9 {
			c := b.Dial("127.0.0.1:9000")
			begun := time.Now()
			if !first {
				c.Send("a\n")
			}
			if got := readLine(t, c); got != "hello" {
				t.Errorf("%q", got)
			}
			if i > 3 { // the first ones show who speaks first
				quickest = min(quickest, time.Since(begun))
			}
			c.Close()
			b.Access.AwaitLines(t, 1)
		}
		if quickest > 30*time.Millisecond { // the system puts acknowledgements off by 40 and 200
			t.Errorf("the server speaks first: %v; its words came after %v at best", first, quickest)
		}
	}
}

// TestStreamConnectTimeout: a server that does not answer is left for the next, whichever way that is connected.
func TestStreamConnectTimeout(t *testing.T) {
	t.Parallel()
	hanging, next := loopback.Hanging(t), startLineServer(t, "next")
	for _, way := range []string{"", "proxy_socket_keepalive on;", "proxy_download_rate 1m;"} {
		b := lbtest.Start(t, streamConf(`upstream u { server %s; server %s backup; }
			server { listen 127.0.0.1:9000; proxy_pass u; proxy_connect_timeout 500ms; %s }`, hanging, next.Addr(), way))
		c := b.Dial("127.0.0.1:9000")
		if got := readLine(t, c) + ", " + says(t, c, "a"); got != "next, next a" {
			t.Errorf("%q: %q", way, got)
		}
		c.Close()
	}
}

// TestStreamAttempts: a server that refuses connections counts as failed and another one is taken, backup servers last.
func TestStreamAttempts(t *testing.T) {
	t.Parallel()
	one, spare := startLineServer(t, "one"), startLineServer(t, "spare")
	dead := loopback.Refusing(t)
	b := lbtest.Start(t, streamConf(`upstream u { server %s; server %s max_conns=1; server %s backup; }
		server { listen 127.0.0.1:9000; proxy_pass u; }
		server { listen 127.0.0.1:9001; proxy_pass u; proxy_next_upstream off; }
		server { listen 127.0.0.1:9002; proxy_pass %[1]s; }`, dead, one.Addr(), spare.Addr()))
	first := b.Dial("127.0.0.1:9000")
	if name := readLine(t, first); name != "one" {
		t.Errorf("the first session: %q", name)
	}
	if name := readLine(t, b.Dial("127.0.0.1:9001")); name != "spare" {
		t.Errorf("while the only one that lives is full: %q", name)
	}
	b.Dial("127.0.0.1:9002").Ended()
	if got, want := b.Access.AwaitLines(t, 1)[0], "502 0 0 "+dead.String(); got != want {
		t.Errorf("the log of a session without a server: %q, want %q", got, want)
	}
	if log := b.Errors.String(); !strings.Contains(log, "connect() failed (111: Connection refused) while connecting to upstream") {
		t.Errorf("the error log: %s", log)
	}
}

// TestStreamBindDynamic: the own address is chosen once for a session, or anew for each server that is tried.
func TestStreamBindDynamic(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", loopback.Free(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for set, want := range map[string]string{"off": "127.0.0.6", "on": "127.0.0.7"} {
		b := lbtest.Start(t, streamConf(`map $upstream_addr $own { volatile; default 127.0.0.6; ~, 127.0.0.7; } upstream u { server %s; server %s backup; }
			server { listen 127.0.0.1:9000; proxy_pass u; proxy_bind $own; proxy_bind_dynamic %s; }`, loopback.Free(t), server.Addr(), set))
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

// TestStreamHalfClose: what a server sends after its client has ended its side arrives if proxy_half_close says so.
func TestStreamHalfClose(t *testing.T) {
	t.Parallel()
	one := startLineServer(t, "one")
	b := lbtest.Start(t, streamConf("server { listen 127.0.0.1:9000; proxy_pass %s; proxy_half_close on; }", one.Addr()))
	conn, err := net.Dial("tcp", b.Addr("127.0.0.1:9000"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, "a\n")
	conn.(*net.TCPConn).CloseWrite()
	conn.SetReadDeadline(time.Now().Add(lbtest.Patience))
	if all, err := io.ReadAll(conn); err != nil || string(all) != "one\none a\nend\n" {
		t.Errorf("%q, %v", all, err)
	}
	if got, want := b.Access.AwaitLines(t, 1)[0], "200 14 2 "+one.Addr().String(); got != want {
		t.Errorf("the log: %q, want %q", got, want)
	}
}

// TestStreamTimeout: a session in which nothing moves ends, and so does one at the end of the process.
func TestStreamTimeout(t *testing.T) {
	t.Parallel()
	one := startLineServer(t, "one")
	b := lbtest.Start(t, streamConf(`server { listen 127.0.0.1:9000; proxy_pass %s; proxy_timeout 50ms; }
		server { listen 127.0.0.1:9001; proxy_pass %[1]s; }`, one.Addr()))
	c := b.Dial("127.0.0.1:9000")
	readLine(t, c)
	c.Ended()
	b.Access.AwaitLines(t, 1)
	last := b.Dial("127.0.0.1:9001")
	readLine(t, last)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := b.Drain(ctx); err == nil {
		t.Error("a session was not waited for")
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	last.Ended()
}

// TestStreamBulk moves much both ways at once, faster than it is read: by splice, and through the process.
func TestStreamBulk(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"proxy_upload_rate 0;", "proxy_upload_rate 1000m;"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			ln, err := net.Listen("tcp", loopback.Free(t).String())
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
			b := lbtest.Start(t, streamConf("server { listen 127.0.0.1:9000; proxy_pass %s; proxy_half_close on; %s }", ln.Addr(), way))
			mirror(t, b.Addr("127.0.0.1:9000"), 16<<20)
		})
	}
}

// mirror sends so many bytes, which must come back.
func mirror(t *testing.T, addr string, size int) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	piece := make([]byte, 1<<16)
	for i := range piece {
		piece[i] = byte(i * 7)
	}
	go func() {
		for range size / len(piece) {
			if _, err := conn.Write(piece); err != nil {
				return
			}
		}
		conn.(*net.TCPConn).CloseWrite()
	}()
	conn.SetReadDeadline(time.Now().Add(lbtest.Patience))
	got := make([]byte, len(piece))
	for total := 0; total < size; total += len(piece) {
		if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, piece) {
			t.Fatalf("after %d bytes: %v", total, err)
		}
	}
	if n, err := conn.Read(got); n != 0 || err != io.EOF {
		t.Errorf("at the end: %d, %v", n, err)
	}
}

// TestStreamRates: what comes faster than a rate allows is held back, for longer than a session may be silent.
func TestStreamRates(t *testing.T) {
	t.Parallel()
	one := startLineServer(t, "one")
	b := lbtest.Start(t, streamConf(`proxy_download_rate 100; proxy_timeout 400ms;
		server { listen 127.0.0.1:9000; proxy_pass %s; } server { listen 127.0.0.1:9001; proxy_pass %[1]s; proxy_upload_rate 100; proxy_download_rate 0; }`, one.Addr()))
	for _, port := range []string{"127.0.0.1:9000", "127.0.0.1:9001"} {
		c := b.Dial(port)
		readLine(t, c)
		begun := time.Now()
		says(t, c, strings.Repeat("a", 60))
		if says(t, c, "b"); time.Since(begun) < 500*time.Millisecond {
			t.Errorf("%s: %v", port, time.Since(begun))
		}
	}
}

// TestStreamNames: the name that a client asks for leads to a server, whether TLS ends here or is only looked at.
func TestStreamNames(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	writePair(t, b, "open", ecKey(t))
	reload(t, b, streamConf(`ssl_certificate open.crt; ssl_certificate_key open.key; ssl_alpn own;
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
		if got := c.Rest(); got != "b x.b.test own" {
			t.Errorf("%s: %q", port, got)
		}
	}
	if _, err := b.Dial("127.0.0.1:9000").TLS(&tls.Config{ServerName: "no.test", InsecureSkipVerify: true}); err == nil {
		t.Error("a handshake that is to be rejected")
	}
	if done, failed := b.Activity().StreamZones["named"].TLS.Handshakes(); done != 1 || failed != 0 {
		t.Errorf("%d handshakes and %d that failed are counted", done, failed)
	}
	plain := b.Dial("127.0.0.1:9001")
	plain.Send("no TLS")
	if got := plain.Rest(); got != "" {
		t.Errorf("the name in what is no hello: %q", got)
	}
}

// TestStreamHealth: a server that does not say what is expected gets no sessions, and loses those that it has.
func TestStreamHealth(t *testing.T) {
	t.Parallel()
	one, two := startLineServer(t, "one"), startLineServer(t, "two")
	const rest = `match greeting { send "a\\x0a"; expect %q; }
		upstream u { zone u 64k; server %s; server %s backup; }
		server { listen 127.0.0.1:9000; proxy_pass u; proxy_session_drop on; health_check interval=20ms match=greeting; health_check_timeout 1s; }`
	b := lbtest.Start(t, streamConf(rest, "one a", one.Addr(), two.Addr()))
	c := b.Dial("127.0.0.1:9000")
	if name := readLine(t, c); name != "one" {
		t.Errorf("a healthy one: %q", name)
	}
	reload(t, b, streamConf(rest, "two a", one.Addr(), two.Addr()))
	c.Ended()
	if name := readLine(t, b.Dial("127.0.0.1:9000")); name != "two" {
		t.Errorf("beside an unhealthy one: %q", name)
	}
}

// TestStreamHealthAnnounced: checks speak the PROXY protocol to servers that expect it, on nobody's behalf.
func TestStreamHealthAnnounced(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ set, check, want string }{
		{"on", "", "PROXY UNKNOWN\r\nhello"},
		{"v2", "", "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00hello"}, // the command LOCAL
		{"on", "udp", "PROXY UNKNOWN\r\nhello"},
	} {
		tcp, err := net.Listen("tcp", loopback.Free(t).String())
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		said := make(chan string, 100)
		go func() {
			got := make([]byte, 100)
			if n, _, err := udp.ReadFrom(got); err == nil {
				said <- string(got[:n])
			}
		}()
		go func() {
			got := make([]byte, len(c.want))
			if conn, err := tcp.Accept(); err == nil {
				defer conn.Close()
				n, _ := io.ReadFull(conn, got)
				said <- string(got[:n])
			}
		}()
		lbtest.Start(t, streamConf(`match greeting { send hello; }
			upstream u { zone u 64k; server %s; }
			server { listen 127.0.0.1:9000 %s; proxy_pass u; proxy_protocol %s; health_check %[2]s match=greeting; health_check_timeout 1s; }`,
			tcp.Addr(), c.check, c.set))
		if got := <-said; got != c.want {
			t.Errorf("proxy_protocol %s, %s: %q", c.set, c.check, got)
		}
	}
}

// TestStreamPass: a session that was passed ends with its server, though the client stays.
func TestStreamPass(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	writePair(t, b, "open", ecKey(t))
	reload(t, b, fmt.Sprintf("http { access_log off; keepalive_timeout 20ms; server { listen unix:%[1]s/s; return 200 $scheme; } }\n", b.Dir)+
		streamConf(`server { listen 127.0.0.1:9000; pass unix:%s/s; }
			server { listen 127.0.0.1:9001 ssl; ssl_certificate open.crt; ssl_certificate_key open.key; pass unix:%[1]s/s; }`, b.Dir))
	const question = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
	plain := b.Dial("127.0.0.1:9000")
	plain.Send(question)
	b.Access.AwaitLines(t, 1)
	if got := plain.Rest(); !strings.HasSuffix(got, "\r\n\r\nhttp") {
		t.Errorf("%q", got)
	}
	secure, err := b.Dial("127.0.0.1:9001").TLS(&tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	secure.Send(question)
	b.Access.AwaitLines(t, 2)
	if got := secure.Rest(); !strings.HasSuffix(got, "\r\n\r\nhttps") {
		t.Errorf("%q", got)
	}
}

// TestStreamPreread: a first word of MQTT is understood, however it comes; one that is too long or does not come ends the session.
func TestStreamPreread(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, streamConf(`mqtt_preread on; preread_buffer_size 64; preread_timeout 20s;
		server { listen 127.0.0.1:9000; return "$mqtt_preread_clientid $mqtt_preread_username"; }
		server { listen 127.0.0.1:9001; preread_timeout 50ms; return a; }`))
	c := b.Dial("127.0.0.1:9000")
	for _, part := range []string{"\x10\x13\x00\x04MQ", "TT\x04\x82\x00\x3c\x00\x02id", "\x00\x03usr"} {
		c.Send(part)
	}
	if got := c.Rest(); got != "id usr" {
		t.Errorf("%q", got)
	}
	long := b.Dial("127.0.0.1:9000")
	long.Send("\x10\xff\x01\x00\x04MQTT\x04\x02\x00\x3c\x01\x00" + strings.Repeat("i", 100))
	long.Ended()
	b.Dial("127.0.0.1:9001").Ended()
	if log := strings.Join(b.Access.AwaitLines(t, 3), "\n"); !strings.Contains(log, "400 0 64") {
		t.Errorf("the log: %s", log)
	}
}

// TestStreamMQTT: clients of MQTT are introduced to their server in the words of the configuration.
func TestStreamMQTT(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", loopback.Free(t).String())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	b := lbtest.Start(t, streamConf(`mqtt on; mqtt_preread on; mqtt_buffers 2 100; server { listen 127.0.0.1:9000; proxy_pass %s;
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
		c.Ended()
	}
	if log := strings.Join(b.Access.AwaitLines(t, 2), "\n"); strings.Count(log, "400 0 ") != 2 {
		t.Errorf("the log: %s", log)
	}
}

// TestStreamResolve: servers whose names are followed come and go while sessions last.
func TestStreamResolve(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} stream { resolver 127.0.0.1; upstream app { zone app 64k; least_time first_byte inflight; server app.example resolve service=http slow_start=1s; }
		server { listen 127.0.0.1:8080; proxy_pass app; status_zone sessions; } }`)
	for _, name := range []string{"one", "two"} {
		tell(t, b, lbtest.StartBackend(t, func(c *lbtest.Call) { c.Answer(200, name); c.Close() }))
		if r := b.Get(front, "/"); r.Body != name {
			t.Errorf("%s: %v", name, r)
		}
	}
	zone := b.Activity().StreamZones["sessions"]
	lbtest.Await(t, func() bool { return zone.Counts().Statuses[200] == 2 }, func() string { return fmt.Sprintf("%+v", zone.Counts()) })
	if c := zone.Counts(); c.Received == 0 || c.Sent == 0 || c.Processing != 0 {
		t.Errorf("%+v", c)
	}
}
