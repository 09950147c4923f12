package traffic

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestHTTP3PathMTU downloads a page with ngtcp2's client through a router.
func TestHTTP3PathMTU(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	gtlsclient := program.Require(t, "gtlsclient")
	weir := testbuild.Weir(t)
	for _, c := range []struct {
		name    string
		mtu     int
		options string
	}{
		{"smallest path for QUIC", 1228, ""},
		{"Tailscale", 1280, ""},
		{"first datagram fills the link", 1500, "--max-udp-payload-size=1472"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := network.New(t, "10.1.0.0/24").Host("server", "10.1.0.2")
			client := network.New(t, "10.2.0.0/24").Host("client", "10.2.0.2")
			network.Route(server, "10.1.0.1", client, "10.2.0.1", c.mtu)
			startHTTP3FileServer(t, weir, server)

			downloads := t.TempDir()
			args := append(strings.Fields(c.options), "--quiet", "--exit-on-all-streams-close", "--handshake-timeout=30s", "--timeout=30s",
				"--download="+downloads, "10.1.0.2", "443", "https://localhost/large")
			output, err := client.Command(gtlsclient, args...).CombinedOutput()
			if body, _ := os.ReadFile(filepath.Join(downloads, "large")); err != nil || !bytes.Equal(body, harness.LargePage) {
				t.Errorf("%d bytes, %v\n%s", len(body), err, output)
			}
		})
	}
}

// startHTTP3FileServer starts weir on a host, where it serves LargePage as /large on port 443.
func startHTTP3FileServer(t *testing.T, weir string, host *network.Host) {
	t.Helper()
	dir := t.TempDir()
	pair := harness.NewKeyPair(t)
	conf := program.KeepRoot() + fmt.Sprintf(`daemon off; error_log error.log; pid weir.pid; events {}
		http { access_log off; server { listen %[1]v:443 ssl; listen %[1]v:443 quic; ssl_certificate c.pem; ssl_certificate_key k.pem; root .; } }`,
		host.Addr)
	for name, text := range map[string][]byte{"c.pem": pair.Certificate, "k.pem": pair.Key, "conf": []byte(conf), "large": harness.LargePage} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := host.Command(weir, "-p", dir, "-c", filepath.Join(dir, "conf"))
	p, err := process.Start(process.Options{Name: "weir", Program: cmd.Path, Args: cmd.Args[1:], LogFile: filepath.Join(dir, "output")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Stop(syscall.SIGTERM, harness.Timeout) })
	isListening := func() error {
		return host.InNamespace(func() error { return harness.ProbeTCP(host.Addr.String() + ":443") })
	}
	if err := p.AwaitReady(t.Context(), harness.Timeout, isListening); err != nil {
		t.Fatal(err)
	}
}
