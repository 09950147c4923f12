package traffic

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/examples/selfsigned"
	"github.com/weir-lb/weir/internal/testing/loopback"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/lbtest"
)

// startTLSBackend starts a TLS server that responds with its name.
func startTLSBackend(t *testing.T, name string) string {
	t.Helper()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, name)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{certificate}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.WriteString(c, name) // the client checks that it arrived
			}()
		}
	}()
	return l.Addr().String()
}

// TLS sessions are routed by SNI to a backend, which terminates TLS.
func TestStreamPassThrough(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, fmt.Sprintf(`events {} stream {
		map $ssl_preread_server_name $to { a.example %s; b.example %s; default %s; }
		server { listen 127.0.0.1:4430; ssl_preread on; proxy_pass $to; } }`, startTLSBackend(t, "a.example"), startTLSBackend(t, "b.example"), startTLSBackend(t, "other.example")))
	at := b.Addr("127.0.0.1:4430")
	for name, want := range map[string]string{"a.example": "a.example", "b.example": "b.example", "c.example": "other.example"} {
		c, err := tls.Dial("tcp", at, &tls.Config{ServerName: name, InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(c)
		if shown := c.ConnectionState().PeerCertificates[0].DNSNames; err != nil || string(text) != want || fmt.Sprint(shown) != "["+want+"]" {
			t.Errorf("%s: %q, %v by the certificate of %s", name, text, err, shown)
		}
		_ = c.Close() // the server has closed it, too
	}
	openssl := exec.CommandContext(t.Context(), program.Require(t, "openssl"), "s_client", "-connect", at, "-servername", "b.example", "-quiet")
	if out, err := openssl.CombinedOutput(); err != nil || !strings.HasSuffix(strings.TrimSpace(string(out)), "b.example") {
		t.Errorf("openssl: %v: %s", err, out)
	}
}

// MQTT clients are routed by client ID to the broker that has their session.
func TestStreamMQTT(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	mosquitto := program.Require(t, "mosquitto")
	publish := program.Require(t, "mosquitto_pub")
	subscribe := program.Require(t, "mosquitto_sub")
	run := func(program string, at netip.AddrPort, args ...string) string {
		args = append([]string{"-h", at.Addr().String(), "-p", fmt.Sprint(at.Port()), "-t", "who"}, args...)
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v: %s", filepath.Base(program), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	var brokers [2]netip.AddrPort
	for i := range brokers {
		brokers[i] = loopback.FreeAddr(t)
		file := filepath.Join(t.TempDir(), "mosquitto.conf")
		conf := fmt.Sprintf("listener %d 127.0.0.1\nallow_anonymous true\n", brokers[i].Port())
		if err := os.WriteFile(file, []byte(conf), 0o644); err != nil {
			t.Fatal(err)
		}
		startServer(t, brokers[i], mosquitto, "-c", file)
		run(publish, brokers[i], "-r", "-m", fmt.Sprint("broker ", i))
	}
	b := lbtest.Start(t, fmt.Sprintf(`events {} stream { upstream mqtt { hash $mqtt_preread_clientid consistent; server %s; server %s; }
		server { listen 127.0.0.1:1883; mqtt_preread on; proxy_pass mqtt; } }`, brokers[0], brokers[1]))
	at := netip.MustParseAddrPort(b.Addr("127.0.0.1:1883"))
	seen := map[string]bool{}
	for i := range 32 { // the hash ring depends on the brokers' random ports, so a few IDs may all map to one broker
		id := fmt.Sprint("pump", i)
		first := run(subscribe, at, "-C", "1", "-i", id)
		if again := run(subscribe, at, "-C", "1", "-V", "mqttv5", "-i", id); again != first {
			t.Errorf("%s was routed to %s, then to %s", id, first, again)
		}
		seen[first] = true
	}
	if len(seen) != 2 {
		t.Errorf("all clients were routed to %v", harness.SortedKeys(seen))
	}
}
