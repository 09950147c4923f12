package traffic

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// Many clients, each with its own socket, query two DNS servers while one is removed and when one is killed.
func TestStreamDNS(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	start := func(answer string) (netip.AddrPort, *process.Process) {
		at := loopback.FreeAddr(t)
		return at, startServer(t, at, program.Require(t, "dnsmasq"), "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts",
			"--bind-interfaces", "--listen-address=127.0.0.1", fmt.Sprint("--port=", at.Port()), "--host-record=shop.example,"+answer)
	}
	one, first := start("192.0.2.1")
	two, _ := start("192.0.2.2")
	b := lbtest.New(t)
	send := func(more string) map[string]int {
		_, err := b.Reload(fmt.Sprintf(`events {} stream { upstream dns { server %s; server %s%s; }
			server { listen 127.0.0.1:5300 udp; proxy_pass dns; proxy_requests 1; proxy_responses 1; proxy_timeout 10s; } }`, one, two, more))
		if err != nil {
			t.Fatal(err)
		}
		at := b.Addr("127.0.0.1:5300")
		answers := make(chan string)
		for range 50 {
			r := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "udp", at)
			}}
			go func() {
				for range 4 {
					answers <- fmt.Sprint(r.LookupNetIP(t.Context(), "ip4", "shop.example."))
				}
			}()
		}
		got := map[string]int{}
		for range 200 {
			got[<-answers]++
		}
		return got
	}
	const ofOne, ofTwo = "[192.0.2.1] <nil>", "[192.0.2.2] <nil>"
	if got := send(""); len(got) != 2 || got[ofOne] < 90 || got[ofTwo] < 90 {
		t.Errorf("of two servers: %v", got)
	}
	if got := send(" down"); got[ofOne] != 200 {
		t.Errorf("the second is down: %v", got)
	}
	first.Stop(syscall.SIGKILL, harness.Timeout)
	if got := send(""); got[ofTwo] != 200 {
		t.Errorf("the first was killed: %v", got)
	}
}

// startNamedTCPBackend starts a server that sends the current value of name and closes the connection.
func startNamedTCPBackend(t *testing.T, name *atomic.Value) string {
	l := harness.ListenTCP(t)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			fmt.Fprint(conn, name.Load())
			conn.Close()
		}
	}()
	return l.Addr().String()
}

// greetings returns what clients from 100 source addresses receive through a node.
func greetings(n *harness.Node) (all []string) {
	for i := range byte(100) {
		var received []byte
		if conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IP{127, 0, 0, 1 + i}}}).Dial("tcp", n.Addr); err == nil {
			conn.SetDeadline(time.Now().Add(harness.Timeout))
			received, _ = io.ReadAll(conn) // the caller detects missing data
			conn.Close()
		}
		all = append(all, string(received))
	}
	return all
}

// Every node routes a client to the same backend, also after one is added through a single node and when one fails. The
// cluster has more nodes than probers per backend.
func TestStreamInCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	var names [3]atomic.Value
	for i := range names {
		names[i].Store(fmt.Sprint("well", i))
	}
	c := harness.NewCluster(t, 4)
	one := startNamedTCPBackend(t, &names[0])
	two := startNamedTCPBackend(t, &names[1])
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf(`} stream { match m { expect well; } upstream u { zone u 64k; hash $remote_addr consistent; server %s; server %s; }
			server { listen %s; proxy_pass u; health_check interval=200ms match=m; }`, one, two, n.Addr)
		n.WriteConf()
	}
	c.Start()
	alike := func(servers ...string) {
		t.Helper()
		c.Await(fmt.Sprint("all nodes to use ", servers), func() error {
			want := greetings(c.Nodes[0])
			for _, n := range c.Nodes[1:] {
				if got := greetings(n); !slices.Equal(got, want) || !slices.Equal(slices.Compact(slices.Sorted(slices.Values(got))), servers) {
					return fmt.Errorf("%s: %v, the first node: %v", n.Name, got, want)
				}
			}
			return nil
		})
	}
	alike("well0", "well1")
	c.Nodes[1].CLI("upstream", "add", "stream/u", startNamedTCPBackend(t, &names[2]))
	alike("well0", "well1", "well2")
	names[0].Store("ill")
	alike("well1", "well2")
}

// nginx behind weir gets client addresses through the PROXY protocol.
func TestStreamProxyProtocol(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	server := loopback.FreeAddr(t)
	conf := fmt.Sprintf(`pid %[1]s/pid; error_log %[1]s/error.log; events {} http { access_log off;
		client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
		server { listen %[2]s proxy_protocol; location / { return 200 "$proxy_protocol_addr:$proxy_protocol_port to $proxy_protocol_server_port"; } } }`, dir, server)
	file := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(file, []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	startServer(t, server, program.Require(t, "nginx"), "-c", file, "-e", filepath.Join(dir, "error.log"), "-g", "daemon off; master_process off;")
	b := lbtest.Start(t, fmt.Sprintf(`events {} stream {
		server { listen 127.0.0.1:8001; proxy_pass %[1]s; proxy_protocol on; }
		server { listen 127.0.0.1:8002; proxy_pass %[1]s; proxy_protocol v2; } }`, server))
	for _, written := range []string{"127.0.0.1:8001", "127.0.0.1:8002"} {
		c := b.Dial(written)
		response := c.Do("GET / HTTP/1.1\nHost: a\nConnection: close")
		want := fmt.Sprintf("%s to %d", c.Conn.LocalAddr(), netip.MustParseAddrPort(b.Addr(written)).Port())
		if response.Status != 200 || response.Body != want {
			t.Errorf("%s: nginx returned %d %q, want %q", written, response.Status, response.Body, want)
		}
	}
}
