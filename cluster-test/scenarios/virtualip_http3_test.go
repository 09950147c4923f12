package scenarios

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// TestHTTP3OnVirtualIP runs as a non-root user on port 443 of the wildcard address. After the node with the virtual IP is
// killed, the other one must reset its clients' connections and accept their session tickets and address tokens.
func TestHTTP3OnVirtualIP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	const mainConf = "user nobody; worker_shutdown_timeout 3s;" // a node that quits keeps the connection until then
	f := startVIPCluster(t, 2, "10.77.0.200", mainConf, "listen 443 quic; quic_retry on; ssl_certificate guide.crt; ssl_certificate_key guide.key;",
		func(f *vipCluster) { harness.WriteGuideCert(t, f.dir) })
	probe := harness.NewHTTP3Client(t, f.client, "")
	probe.TLS.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	f.await("both nodes have the cluster's keys", func() error {
		for _, n := range f.nodes {
			probe.Disconnect()
			probe.Addr = n.Addr.String() + ":443"
			if _, err := probe.Send(t.Context(), ""); err != nil {
				return err
			}
		}
		if !probe.Conn.ConnectionState().TLS.DidResume {
			return errors.New("one node does not accept the other's session ticket")
		}
		return nil
	})
	f.run(f.client, "nft", "add table ip f; add chain ip f in { type filter hook input priority 0; }; "+
		"add rule ip f in udp sport 443 ip saddr != 10.77.0.200 drop")
	c := harness.NewHTTP3Client(t, f.client, "10.77.0.200:443")
	c.TLS.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	c.Config.TokenStore = quic.NewLRUTokenStore(1, 1)
	expect := func(n *vipNode) {
		t.Helper()
		if got, err := c.Send(t.Context(), ""); err != nil || got != n.Name {
			t.Fatalf("got %q, %v; want %s", got, err, n.Name)
		}
	}
	expect(f.holder())
	expect(f.holder()) // the ticket and the token have arrived by now
	// Drop Retry packets, so that the client can connect only with its token.
	f.run(f.client, "nft", "add rule ip f in udp sport 443 @th,64,4 0xf drop")

	killed := f.holder()
	sendSignal(syscall.SIGKILL)(killed) // not its privileged process, whose end it would notice
	<-killed.done
	begin := time.Now()
	if _, err := c.Send(t.Context(), ""); !errors.As(err, new(*quic.StatelessResetError)) {
		t.Fatalf("got %v, want a stateless reset", err)
	}
	c.Disconnect()
	expect(f.otherNode(killed))
	t.Logf("served again %v after the node was killed", time.Since(begin).Round(time.Millisecond))
	if !c.Conn.ConnectionState().TLS.DidResume {
		t.Error("the other node did not accept the session ticket")
	}

	f.run(f.client, "nft", "flush table ip f")
	other := f.otherNode(killed)
	file := filepath.Join(f.dir, f.otherNode(killed).Name+".conf")
	text, _ := os.ReadFile(file)
	if err := os.WriteFile(file, bytes.Replace(text, []byte("listen 443 quic;"), []byte("listen 443 quic; listen 444 quic;"), 1), 0o644); err != nil {
		t.Fatal(err)
	}
	f.run(other.Host, testbuild.Weir(t), "-s", "reload", "-c", file) // the privileged process binds the new port
	if got, err := harness.NewHTTP3Client(t, f.client, "10.77.0.200:444").Send(t.Context(), ""); err != nil || got != other.Name {
		t.Fatalf("on the new port: got %q, %v", got, err)
	}

	f.restart(killed)
	stopped := f.holder()
	next := f.otherNode(stopped)
	sendSignal(syscall.SIGQUIT)(stopped)
	f.await("the client follows a planned move", func() error {
		got, err := c.Send(t.Context(), "")
		if errors.As(err, new(*quic.IdleTimeoutError)) {
			t.Error("the client had to wait for its idle timeout")
		}
		if got != next.Name {
			return fmt.Errorf("got %q, %w", got, err)
		}
		return nil
	})
	f.restart(stopped)
}
