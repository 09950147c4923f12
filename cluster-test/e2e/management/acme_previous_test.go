package management

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// keepHandshaking connects with and without SNI until the returned function is called, and fails the test if a handshake fails.
func keepHandshaking(t *testing.T, name string, addrs ...string) (stop func()) {
	done := make(chan struct{})
	var clients sync.WaitGroup
	for _, addr := range addrs {
		clients.Go(func() {
			for i, pace := 0, time.Tick(10*time.Millisecond); ; i++ {
				conf := &tls.Config{ServerName: []string{name, ""}[i%2], InsecureSkipVerify: true}
				conn, err := tls.DialWithDialer(&net.Dialer{Timeout: harness.Timeout}, "tcp", addr, conf)
				if err != nil {
					t.Errorf("handshake with %s for %q: %v", addr, conf.ServerName, err)
					return
				}
				conn.Close()
				select {
				case <-done:
					return
				case <-pace:
				}
			}
		})
	}
	stop = sync.OnceFunc(func() {
		close(done)
		clients.Wait()
	})
	t.Cleanup(stop)
	return stop
}

func refuseAll(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	harness.RespondUnavailable(w, r)
}

func fileServer(addr string, c testCertificate) string {
	return fmt.Sprintf("server { listen %s ssl; server_name %s; ssl_certificate %s; ssl_certificate_key %s; } ", addr, c.name, c.chainFile, c.keyFile)
}

func TestReloadFromFilesToACMEFailsNoHandshake(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	endpoint := ca.newEndpoint(t)
	endpoint.setFault(refuseAll)
	addr := harness.FreeAddress(t)
	old := newTestCertificate(t, "shop.test")
	w := startACMENode(t, ca, addr, plainServer+fileServer(addr, old))
	stop := keepHandshaking(t, old.name, addr)
	if err := os.Remove(old.keyFile); err != nil {
		t.Fatal(err)
	}
	w.Reload(endpoint.issuer("ca", "") + plainServer + autoServer(addr, old.name, ""))
	w.AwaitLog("the CA is unavailable")
	if err := old.checkServedAt(addr); err != nil {
		t.Error(err)
	}
	endpoint.setFault(nil)
	w.Reload(endpoint.issuer("ca", "") + plainServer + autoServer(addr, old.name+" www.shop.test", ""))
	ca.awaitCertificate(w, addr, old.name, nil)
	stop()
}

// TestRolloutFromFilesToACMEFailsNoHandshake also restarts and upgrades a node before the CA issues the certificate.
func TestRolloutFromFilesToACMEFailsNoHandshake(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	endpoint := ca.newEndpoint(t)
	endpoint.setFault(refuseAll)
	old := newTestCertificate(t, "shop.test")
	c := newSharedCluster(t, 3, "")
	var plain, secure []string
	for _, n := range c.Nodes {
		addr := harness.FreeAddress(t)
		harness.WriteTree(t, n.Path("local"), map[string]string{"tls.conf": "listen " + addr + " ssl;"})
		plain = append(plain, n.Addr)
		secure = append(secure, addr)
	}
	ca.httpTargets.set(plain...)
	c.start()
	restarted := c.Nodes[2]
	const server = "include @local/tls.conf; server_name shop.test; "
	c.mustApply(restarted, c.site("files", fmt.Sprintf("%s ssl_certificate %s; ssl_certificate_key %s;", server, old.chainFile, old.keyFile)), "--now")
	stopOthers := keepHandshaking(t, old.name, secure[:2]...)
	stop := keepHandshaking(t, old.name, secure[2])

	c.upstream += endpoint.issuer("ca", "challenge http;")
	c.awaitPhase(restarted, c.startRollout(restarted, c.site("auto", server+"ssl_certificate auto;"), 2*time.Second), rollout.Done)
	c.awaitServed("auto")
	restarted.AwaitOutput("the previous certificate is served", "cert", "list")
	restarted.AwaitOutput("the CA is unavailable", "cert", "list")
	stop()
	restarted.Kill()
	restarted.Start()
	stop = keepHandshaking(t, old.name, secure[2])
	restarted.Upgrade()
	c.AwaitFormed()

	endpoint.setFault(nil)
	restarted.CLI("cert", "renew", old.name)
	for _, addr := range secure {
		c.Await("the new certificate", func() error {
			_, err := ca.handshake(addr, old.name)
			return err
		})
	}
	stop()
	stopOthers()
	if files := old.filesWithKey(t, c.Dir); files != nil {
		t.Errorf("the previous key is in clear in %s", files)
	}
}
