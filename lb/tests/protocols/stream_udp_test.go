package protocols

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// TestStreamUDP checks that a client keeps its server, also across reloads, and that TCP can use the same port.
func TestStreamUDP(t *testing.T) {
	t.Parallel()
	one := fixture.StartPacketServer(t, "one")
	two := fixture.StartPacketServer(t, "two")
	tcp := fixture.StartLineServer(t, "tcp")
	conf := func(servers string) string {
		return fixture.StreamConf(`upstream u { %s } server { listen 127.0.0.1:9000 udp; proxy_pass u; } server { listen 127.0.0.1:9000; proxy_pass %s; }
			server { listen 127.0.0.1:9001 udp; set $to u; proxy_pass $to; }`, servers, tcp.Addr())
	}
	b := lbtest.Start(t, conf("server "+one+"; server "+two+";"))
	first := fixture.DialPackets(t, b, "127.0.0.1:9000")
	second := fixture.DialPackets(t, b, "127.0.0.1:9000")
	if a, b := first.RoundTrip("a"), second.RoundTrip("b"); a != "one a" || b != "two b" {
		t.Errorf("%q and %q", a, b)
	}
	if _, err := b.Reload(conf("server " + one + " drain; server " + two + ";")); err != nil {
		t.Fatal(err)
	}
	if got := first.RoundTrip("c"); got != "one c" {
		t.Errorf("a client that was there before the reload: %q", got)
	}
	if got := fixture.DialPackets(t, b, "127.0.0.1:9000").RoundTrip("d"); got != "two d" {
		t.Errorf("a new client: %q", got)
	}
	if got := fixture.DialPackets(t, b, "127.0.0.1:9001").RoundTrip("e"); got != "two e" {
		t.Errorf("by a variable: %q", got)
	}
	if name := fixture.ReadLine(t, b.Dial("127.0.0.1:9000")); name != "tcp" {
		t.Errorf("by TCP: %q", name)
	}
}

// TestStreamUDPEnd checks how sessions end and how that is logged.
func TestStreamUDPEnd(t *testing.T) {
	t.Parallel()
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	gone := loopback.FreeAddr(t)
	one := fixture.StartPacketServer(t, "one")
	b := lbtest.Start(t, fixture.StreamConf(`upstream u { server %[1]s; server %[2]s; }
		server { listen 127.0.0.1:9000 udp; proxy_pass %[2]s; proxy_responses 1; proxy_protocol on; }
		server { listen 127.0.0.1:9001 udp; proxy_pass %[3]s; proxy_responses 1; proxy_timeout 20ms; }
		server { listen 127.0.0.1:9002 udp; proxy_pass u; proxy_requests 2; proxy_responses 1; }
		server { listen 127.0.0.1:9003 udp; return "$protocol $remote_port"; }
		server { listen 127.0.0.1:9004 udp; proxy_pass u; deny all; }
		server { listen 127.0.0.1:9005 udp; pass 127.0.0.1:9000; }`, gone, one, silent.LocalAddr()))
	wait := 0
	logged := func(want string) {
		t.Helper()
		wait++
		if got := b.Access.AwaitLines(t, wait)[wait-1]; got != want {
			t.Errorf("the log: %q, want %q", got, want)
		}
	}
	c := fixture.DialPackets(t, b, "127.0.0.1:9000")
	_, from, _ := net.SplitHostPort(c.LocalAddr().String())
	_, to, _ := net.SplitHostPort(c.RemoteAddr().String())
	want := fmt.Sprintf("one PROXY TCP4 127.0.0.1 127.0.0.1 %s %s\r\nhello", from, to)
	if got := c.RoundTrip("hello"); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	logged(fmt.Sprintf("200 %d 5 %s", len(want), one))

	if _, err := fixture.DialPackets(t, b, "127.0.0.1:9001").Write([]byte("anybody?")); err != nil {
		t.Fatal(err)
	}
	logged(fmt.Sprintf("502 0 8 %s", silent.LocalAddr()))
	b.Errors.Await(t, "upstream timed out (110: Connection timed out) while proxying connection")

	c = fixture.DialPackets(t, b, "127.0.0.1:9002") // its first server is down
	if a, b := c.RoundTrip("a"), c.RoundTrip("b"); a != "one a" || b != "one b" {
		t.Errorf("%q and %q", a, b)
	}
	logged(fmt.Sprintf("200 10 2 %s, %s", gone, one))
	b.Errors.Await(t, "recv() failed (111: Connection refused) while proxying and reading from upstream, udp client: 127.0.0.1")

	c = fixture.DialPackets(t, b, "127.0.0.1:9003")
	_, from, _ = net.SplitHostPort(c.LocalAddr().String())
	if got := c.RoundTrip("who?"); got != "UDP "+from {
		t.Errorf("return: %q", got)
	}
	logged(fmt.Sprintf("200 %d 4 -", len("UDP "+from)))
	if _, err := fixture.DialPackets(t, b, "127.0.0.1:9004").Write([]byte("me")); err != nil {
		t.Fatal(err)
	}
	logged("403 0 2 -")
	if _, err := fixture.DialPackets(t, b, "127.0.0.1:9005").Write([]byte("me")); err != nil {
		t.Fatal(err)
	}
	logged("500 0 2 -")
	if log := b.Errors.String(); !strings.Contains(log, "access forbidden by rule") {
		t.Errorf("the error log: %s", log)
	}
}

// TestStreamUDPDrop checks that proxy_session_drop moves a client off a server that became unavailable.
func TestStreamUDPDrop(t *testing.T) {
	t.Parallel()
	one := fixture.StartPacketServer(t, "one")
	two := fixture.StartPacketServer(t, "two")
	conf := func(how string) string {
		return fixture.StreamConf("upstream u { server %s%s; server %s; } server { listen 127.0.0.1:9000 udp; proxy_pass u; proxy_session_drop on; }",
			one, how, two)
	}
	b := lbtest.Start(t, conf(""))
	c := fixture.DialPackets(t, b, "127.0.0.1:9000")
	for _, step := range []struct{ how, want string }{{"", "one a"}, {" drain", "one a"}, {" down", "two a"}, {"", "two a"}} {
		if _, err := b.Reload(conf(step.how)); err != nil {
			t.Fatal(err)
		}
		if got := c.RoundTrip("a"); got != step.want {
			t.Errorf("the first server%s: %q, want %q", step.how, got, step.want)
		}
	}
}

// TestStreamUDPHealth checks that a server that fails its expect check gets no clients, and that Unix socket servers
// work too.
func TestStreamUDPHealth(t *testing.T) {
	t.Parallel()
	for _, healthy := range []string{"two", "one"} {
		b := lbtest.New(t)
		one := fixture.StartPacketServer(t, "one")
		two := fixture.StartPacketServerAt(t, "two", "unixgram", b.Dir+"/s")
		fixture.Reload(t, b, fixture.StreamConf(`match m { send a; expect "%s a"; } upstream u { zone u 64k; server %s; server unix:%s; }
			server { listen 127.0.0.1:9000 udp; proxy_pass u; proxy_responses 1; health_check udp interval=20ms match=m; health_check_timeout 1s; }`,
			healthy, one, two))
		c := fixture.DialPackets(t, b, "127.0.0.1:9000")
		got := ""
		lbtest.Await(t, func() bool {
			got = c.RoundTrip("b") + c.RoundTrip("b") + c.RoundTrip("b")
			return got == strings.Repeat(healthy+" b", 3)
		}, func() string { return got })
	}
}

// TestStreamUDPRates checks that, as in nginx, client datagrams over the rate are dropped and server datagrams are
// delayed, even for longer than the idle timeout.
func TestStreamUDPRates(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	b := lbtest.Start(t, fixture.StreamConf(`proxy_timeout 1500ms; server { listen 127.0.0.1:9000 udp; proxy_pass %s; proxy_download_rate 100; }
		server { listen 127.0.0.1:9001 udp; proxy_pass %[1]s; proxy_upload_rate 1; }`, fixture.StartPacketServer(t, "one")))
	long := strings.Repeat("a", 196)
	c := fixture.DialPackets(t, b, "127.0.0.1:9001")
	for _, words := range []string{long, "dropped"} {
		if _, err := c.Write([]byte(words)); err != nil {
			t.Fatal(err)
		}
	}
	if line := b.Access.AwaitLines(t, 1)[0]; !strings.HasPrefix(line, "200 200 196 ") {
		t.Errorf("the log: %q", line)
	}
	c = fixture.DialPackets(t, b, "127.0.0.1:9000")
	begun := time.Now()
	if got := c.RoundTrip(long) + c.RoundTrip("b"); got != "one "+long+"one b" || time.Since(begun) < time.Second {
		t.Errorf("%q after %v", got, time.Since(begun))
	}
}

// TestStreamUDPWithoutPort checks that running out of source ports does not count as a server failure.
func TestStreamUDPWithoutPort(t *testing.T) {
	t.Parallel()
	one := fixture.StartPacketServer(t, "one")
	two := fixture.StartPacketServer(t, "two")
	b := lbtest.Start(t, fixture.StreamConf(`upstream u { server %s; server %s; } server { listen 127.0.0.1:9000 udp; proxy_pass u; proxy_bind %[1]s; }
		server { listen 127.0.0.1:9001 udp; proxy_pass u; }`, one, two))
	if _, err := fixture.DialPackets(t, b, "127.0.0.1:9000").Write([]byte("a")); err != nil {
		t.Fatal(err)
	}
	b.Access.AwaitLines(t, 1)
	b.Errors.Await(t, "bind() failed (98: Address already in use)")
	fixture.DialPackets(t, b, "127.0.0.1:9001").RoundTrip("b")
}
