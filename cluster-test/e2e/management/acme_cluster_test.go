package management

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// acmeCluster is three nodes and a CA. Their HTTP port only denies and redirects.
type acmeCluster struct {
	*harness.Cluster
	ca               *testCA
	endpoint         *caEndpoint
	tlsAddr, dnsAddr map[*harness.Node]string
}

func newACMECluster(t *testing.T, caSettings map[string]any) *acmeCluster {
	t.Helper()
	c := &acmeCluster{ca: startCA(t, caSettings), tlsAddr: map[*harness.Node]string{}, dnsAddr: map[*harness.Node]string{}}
	c.endpoint = c.ca.newEndpoint(t)
	c.Cluster = harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		c.tlsAddr[n] = harness.FreeAddress(t)
		c.dnsAddr[n] = harness.FreeAddress(t)
	}
	c.OnStart = func(n *harness.Node) func() { return func() { c.awaitTLSPort(n) } }
	c.validateAt(c.Nodes)
	c.configure("")
	return c
}

// awaitTLSPort waits for the TLS port of a node that has one. A node opens its ports one by one, and Start waits only for the HTTP port.
func (c *acmeCluster) awaitTLSPort(n *harness.Node) {
	c.T.Helper()
	if strings.Contains(n.HTTP, c.tlsAddr[n]) {
		c.Await("the TLS port of "+n.Name, func() error { return harness.ProbeTCP(c.tlsAddr[n]) })
	}
}

// validateAt sends the CA's validation requests to the nodes in turn.
func (c *acmeCluster) validateAt(nodes []*harness.Node) {
	var plain, secure, txt []string
	for _, n := range nodes {
		plain = append(plain, n.Addr)
		secure = append(secure, c.tlsAddr[n])
		txt = append(txt, c.dnsAddr[n])
	}
	c.ca.httpTargets.set(plain...)
	c.ca.tlsTargets.set(secure...)
	c.ca.txtTargets.set(txt...)
}

// configure writes each node's configuration, with TLS in servers standing for its TLS address.
func (c *acmeCluster) configure(servers string) {
	for _, n := range c.Nodes {
		c.ClusterLines = "dns " + c.dnsAddr[n] + " zone=lb.test;"
		n.HTTP = c.endpoint.issuer("web", "challenge http;") + c.endpoint.issuer("alpn", "challenge tls-alpn;") + c.endpoint.issuer("dns", "challenge dns;") +
			"server { listen " + n.Addr + "; deny all; return 301 https://$host$request_uri; } " + strings.ReplaceAll(servers, "TLS", c.tlsAddr[n])
		n.WriteConf()
	}
}

func (c *acmeCluster) reload(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.CLI("-s", "reload")
	}
}

// awaitServed waits until all running nodes serve the same valid certificate for a name, and returns its serial number.
func (c *acmeCluster) awaitServed(name string) (serial string) {
	c.T.Helper()
	c.Await("a certificate for "+name, func() error {
		for i, n := range c.Running() {
			chain, err := c.ca.handshake(c.tlsAddr[n], name)
			if err != nil {
				return err
			}
			if i > 0 && serial != chain[0].SerialNumber.String() {
				return fmt.Errorf("%s serves another certificate", n.Name)
			}
			serial = chain[0].SerialNumber.String()
		}
		return nil
	})
	return serial
}

// TestACMECluster orders with each challenge type while the CA validates at every node, and checks that nothing but a
// new name causes another order.
func TestACMECluster(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.Start()
	servers := autoServer("TLS", "web.test", "") + autoServer("TLS", "alpn.test", "alpn") +
		autoServer("TLS", "wild.test *.wild.test", "dns") + autoServer("TLS", "*.alias.test", "dns")
	c.configure(servers)
	// The leader must wait with the validation until the other nodes can answer too.
	leader := c.Leader()
	c.reload(leader)
	c.Await("the orders", func() error {
		if c.Leader() == leader && c.endpoint.orders.Load() < 4 {
			return errors.New("some are missing")
		}
		return nil
	})
	c.reload(c.Nodes...)
	names := []string{"web.test", "alpn.test", "wild.test", "any.wild.test", "any.alias.test"}
	serials := map[string]string{}
	for _, name := range names {
		serials[name] = c.awaitServed(name)
	}
	c.endpoint.checkOrders(t, 4)
	c.checkNoPlaintextKeys()

	c.reload(c.Nodes...)
	c.ForEachNode((*harness.Node).Kill)
	c.Start()
	c.Leader().Upgrade()
	c.AwaitFormed()
	// The leader has examined all certificates by the time that it has obtained one more.
	c.configure(servers + autoServer("TLS", "new.test", ""))
	c.reload(c.Nodes...)
	c.awaitServed("new.test")
	c.endpoint.checkOrders(t, 5)
	for _, name := range names {
		if c.awaitServed(name) != serials[name] {
			t.Errorf("the certificate for %s has changed", name)
		}
	}
}

// checkNoPlaintextKeys looks for PEM keys in the data directories, also in the three alignments of base64.
func (c *acmeCluster) checkNoPlaintextKeys() {
	err := filepath.WalkDir(c.Nodes[0].Path("data/raft"), func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(name)
		for _, marker := range []string{"PRIVATE KEY", "UFJJVkFURSBL", "UklWQVRFIEtF", "SVZBVEUgS0VZ"} {
			if bytes.Contains(text, []byte(marker)) {
				c.T.Errorf("%s contains a private key", name)
			}
		}
		return err
	})
	if err != nil {
		c.T.Error(err)
	}
}

// TestACMELeaderKilled kills the leader in the middle of an order: once before the CA validates, and once after it has
// issued the certificate.
func TestACMELeaderKilled(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.Start()
	servers := ""
	for i, path := range []string{challengePath, finalizePath} {
		reached := make(chan struct{})
		killed := make(chan struct{})
		var seen atomic.Bool
		c.endpoint.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
			if !strings.HasPrefix(r.URL.Path, path) || seen.Swap(true) {
				ca.ServeHTTP(w, r)
				return
			}
			if path == finalizePath {
				ca.ServeHTTP(httptest.NewRecorder(), r)
			}
			close(reached)
			select {
			case <-killed:
			case <-t.Context().Done():
			}
		})
		name := fmt.Sprintf("site%d.test", i)
		servers += autoServer("TLS", name, "")
		c.configure(servers)
		c.reload(c.Nodes...)
		select {
		case <-reached:
		case <-time.After(harness.Timeout):
			c.DumpLogs()
			t.Fatalf("no request for %s", path)
		}
		leader := c.Leader()
		c.validateAt(slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == leader }))
		leader.Kill()
		close(killed)
		serial := c.awaitServed(name)
		c.endpoint.checkOrders(t, i+1)

		leader.Start()
		c.AwaitFormed()
		c.validateAt(c.Nodes)
		if c.awaitServed(name) != serial {
			t.Errorf("the certificate for %s has changed", name)
		}
	}
}

// TestMeasureACMEPropagation measures the time from the CA's acceptance of the signing request, upon which it issues the
// certificate, until all nodes serve it.
func TestMeasureACMEPropagation(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	c := newACMECluster(t, nil)
	var issued atomic.Pointer[time.Time]
	c.endpoint.setFault(editResponse(finalizePath, func(_ http.Header, body []byte) []byte {
		issued.Store(new(time.Now()))
		return body
	}))
	c.Start()
	var took measured.Durations
	for i := range 20 {
		name := fmt.Sprintf("site%d.test", i)
		c.configure(autoServer("TLS", name, ""))
		c.reload(c.Nodes...)
		c.awaitServed(name)
		took = append(took, time.Since(*issued.Load()))
	}
	t.Log(took)
	took.CheckTailLatency(t, "from issue until all nodes serve the certificate", time.Second)
}

// TestMeasureACMERenewals renews 1,000 short-lived certificates over three lifetimes, while clients verify them on all nodes.
func TestMeasureACMERenewals(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const sites, lifetime = 1000, 5 * time.Minute
	c := newACMECluster(t, map[string]any{"profiles": map[string]any{"default": map[string]any{"validityPeriod": lifetime.Seconds()}}})
	name := func(i int) string { return fmt.Sprintf("site%d.test", i%sites) }
	var servers strings.Builder
	for i := range sites {
		servers.WriteString(autoServer("TLS", name(i), ""))
	}
	c.configure(servers.String())
	start := time.Now()
	c.Start()
	var clients sync.WaitGroup
	var handshakes, failures atomic.Int64
	for _, n := range c.Nodes {
		clients.Go(func() {
			served := map[string]bool{}
			for i, pace := 0, time.Tick(50*time.Millisecond); time.Since(start) < 3*lifetime; i++ {
				<-pace
				_, err := c.ca.handshake(c.tlsAddr[n], name(i))
				if err != nil && !served[name(i)] { // its first certificate is pending
					continue
				}
				served[name(i)] = true
				handshakes.Add(1)
				if err != nil && failures.Add(1) <= 10 {
					t.Error(err)
				}
			}
			if len(served) != sites {
				t.Errorf("%s has served only %d sites", n.Name, len(served))
			}
		})
	}
	clients.Wait()
	issued := 0
	for _, n := range c.Nodes {
		issued += strings.Count(n.Log(), ": issued by ")
	}
	t.Logf("%d orders, %d certificates issued, %d handshakes, %d failed", c.endpoint.orders.Load(), issued, handshakes.Load(), failures.Load())
	if t.Failed() {
		c.DumpLogs()
	}
}
