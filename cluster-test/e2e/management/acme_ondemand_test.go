package management

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quic-go/quic-go"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

const customersZone = "keyval_zone zone=customers:1m sync; "

func onDemandServer(approval string) string {
	return "server { listen TLS ssl; acme_on_demand wait=1m " + approval + "; return 200 ok; } "
}

// approvalEndpoint approves the names that begin with "shop", and counts the questions.
type approvalEndpoint struct {
	*httptest.Server
	asked atomic.Int64
}

func startApprovalEndpoint(t *testing.T) *approvalEndpoint {
	e := &approvalEndpoint{}
	e.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e.asked.Add(1)
		if !strings.HasPrefix(r.URL.Query().Get("domain"), "shop") {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(e.Close)
	return e
}

// mustHandshake returns the serial number that a node serves for a name at the first attempt.
func (c *acmeCluster) mustHandshake(n *harness.Node, name string) string {
	c.T.Helper()
	chain, err := c.ca.handshake(c.tlsAddr[n], name)
	if err != nil {
		c.T.Error(err)
		return ""
	}
	return chain[0].SerialNumber.String()
}

// TestOnDemandCluster follows a certificate from its first handshakes through the failures of the CA and of the cluster.
func TestOnDemandCluster(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	const name = "shop.customer.test"
	c := newACMECluster(t, nil)
	c.configure(customersZone + onDemandServer("zone=customers"))
	c.Start()
	first := c.Nodes[0]
	if _, err := c.ca.handshake(c.tlsAddr[first], name); err == nil {
		t.Error("a name without approval has a certificate")
	}
	first.CLI("keyval", "set", "customers", name, "1")
	for _, n := range c.Nodes {
		n.AwaitOutput(name, "keyval", "list", "customers")
	}
	serials := make([]string, 100)
	var clients sync.WaitGroup
	for i := range serials {
		clients.Go(func() { serials[i] = c.mustHandshake(c.Nodes[i%len(c.Nodes)], name) })
	}
	clients.Wait()
	c.endpoint.checkOrders(t, 1)
	if distinct := slices.Compact(serials); len(distinct) != 1 {
		t.Fatalf("the clients got the certificates %q", distinct)
	}
	first.AwaitOutput("on-demand certificates: 1;", "cert", "list")
	first.AwaitOutput("on-demand:"+name+"  on_demand", "cert", "on-demand")

	first.CLI("cert", "renew", name)
	serial := c.awaitReplaced(name, serials[0])
	c.endpoint.Close()
	c.reload(first)
	first.Upgrade()
	c.AwaitFormed()
	if c.awaitServed(name) != serial {
		t.Error("the certificate has changed in a reload or an upgrade")
	}
	for _, n := range c.Nodes[1:] {
		n.Kill()
	}
	first.Quit()
	first.Start()
	if c.mustHandshake(first, strings.ToUpper(name)) != serial {
		t.Error("the certificate has changed without a quorum and a CA")
	}
}

// TestOnDemandLeaderKilled lets a handshake wait on a follower while the leader dies in the middle of its order.
func TestOnDemandLeaderKilled(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.configure(onDemandServer("issuer=alpn url=" + startApprovalEndpoint(t).URL))
	c.Start()
	leader := c.Leader()
	followers := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *harness.Node) bool { return n == leader })
	c.validateAt(followers)
	var reached atomic.Bool
	c.endpoint.setFault(func(w http.ResponseWriter, r *http.Request, ca http.Handler) {
		if strings.HasPrefix(r.URL.Path, challengePath) && !reached.Swap(true) {
			<-t.Context().Done()
			return
		}
		ca.ServeHTTP(w, r)
	})
	var client sync.WaitGroup
	client.Go(func() { c.mustHandshake(followers[0], "shop.test") })
	c.Await("the validation", func() error {
		if !reached.Load() {
			return errors.New("it has not started")
		}
		return nil
	})
	c.Leader().Kill()
	client.Wait()
	c.endpoint.checkOrders(t, 1)
}

// TestOnDemandWithImpairedNode checks that a node whose Raft has stopped serves the certificates that it has, and blocks no order.
func TestOnDemandWithImpairedNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.configure(onDemandServer("url=" + startApprovalEndpoint(t).URL))
	c.Start()
	c.awaitServed("shop1.test")
	impaired, healthy := stopRaftOnFollower(c.Cluster)
	c.validateAt(healthy)
	c.mustHandshake(healthy[0], "shop2.test")
	impaired.AwaitOutput(fmt.Sprintf("warning: node %s ", impaired.Name), "cert", "list")
	c.mustHandshake(impaired, "shop1.test")
	if _, err := c.ca.handshake(c.tlsAddr[impaired], "shop3.test"); !strings.Contains(fmt.Sprint(err), "remote error") {
		t.Errorf("the impaired node does not refuse a new name: %v", err)
	}
	c.endpoint.checkOrders(t, 2)
}

// TestOnDemandProtocols orders at a standalone node through HTTP/3, a stream server, and a server that has a certificate of its own.
func TestOnDemandProtocols(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	e := ca.newEndpoint(t)
	approval := startApprovalEndpoint(t)
	directive := "acme_on_demand wait=1m url=" + approval.URL + ";"
	addr := harness.FreeAddress(t)
	streamAddr := harness.FreeAddress(t)
	w := startACMENode(t, ca, addr, e.issuer("ca", "challenge tls-alpn;")+plainServer+
		fmt.Sprintf("server { listen %s ssl; listen %[1]s quic; server_name own.test *.test ~.; ssl_certificate auto; %s ", addr, directive)+
		"return 200 $ssl_server_cert_type; } } "+
		fmt.Sprintf("stream { server { listen %s ssl; %s return ok; }", streamAddr, directive))
	own := ca.awaitCertificate(w, addr, "own.test", nil)
	if _, err := ca.handshake(streamAddr, "shop-stream.test"); err != nil {
		t.Error(err)
	}
	conn, err := quic.DialAddr(t.Context(), addr, &tls.Config{ServerName: "shop-quic.test", RootCAs: ca.roots, NextProtos: []string{"h3"}},
		&quic.Config{HandshakeIdleTimeout: harness.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.CloseWithError(0, "") // it cannot fail
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{ServerName: "shop.test", RootCAs: ca.roots}, DisableKeepAlives: true}}
	response, err := client.Get("https://" + addr)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.ContentLength != int64(len("ECDSA")) {
		t.Error("$ssl_server_cert_type lacks the type of a certificate for which the handshake has waited")
	}
	asked := approval.asked.Load()
	for range 3 {
		_, err = ca.handshake(addr, "unknown.test")
		if mismatch, ok := errors.AsType[x509.HostnameError](err); !ok || !mismatch.Certificate.Equal(own) {
			t.Errorf("a refused name does not get the server's own certificate: %v", err)
		}
	}
	if got := approval.asked.Load() - asked; got != 1 {
		t.Errorf("the endpoint was asked %d times for a refused name", got)
	}
	e.checkOrders(t, 4)
}

// floodUnapproved makes handshakes for distinct names that have no approval, on all nodes, and returns the most memory that a node
// has gained after the first tenth of them.
func floodUnapproved(t *testing.T, handshakes int) (grownMB float64) {
	c := newACMECluster(t, nil)
	approval := startApprovalEndpoint(t)
	c.configure(onDemandServer("url=" + approval.URL))
	c.Start()
	var next atomic.Int64
	floodUntil := func(end int) {
		var clients sync.WaitGroup
		for range 16 {
			clients.Go(func() {
				for i := next.Add(1); i <= int64(end); i = next.Add(1) {
					if err := expectRefusal(c.tlsAddr[c.Nodes[i%3]], fmt.Sprintf("%060d.unknown.test", i)); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		clients.Wait()
	}
	floodUntil(handshakes / 10)
	var before []float64
	for _, n := range c.Nodes {
		before = append(before, n.ResidentMB())
	}
	floodUntil(handshakes + 16)
	for i, n := range c.Nodes {
		t.Logf("%s: from %.0f MB to %.0f MB", n.Name, before[i], n.ResidentMB())
		grownMB = max(grownMB, n.ResidentMB()-before[i])
	}
	c.endpoint.checkOrders(t, 0)
	c.Nodes[0].AwaitOutput("no certificates", "cert", "on-demand")
	c.mustHandshake(c.Nodes[0], "shop.test")
	return grownMB
}

func expectRefusal(addr, name string) error {
	conn, err := net.DialTimeout("tcp", addr, harness.Timeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.(*net.TCPConn).SetLinger(0) // the ports would run out in TIME_WAIT
	err = tls.Client(conn, &tls.Config{ServerName: name, CurvePreferences: []tls.CurveID{tls.X25519}}).Handshake()
	if !strings.Contains(fmt.Sprint(err), "remote error") {
		return fmt.Errorf("%s was not refused: %w", name, err)
	}
	return nil
}

func TestOnDemandRefusesUnapprovedNames(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	floodUnapproved(t, 1000)
}

func TestMeasureOnDemandFlood(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	if grownMB := floodUnapproved(t, 100_000); grownMB > 20 {
		t.Errorf("a node has grown by %.0f MB", grownMB)
	}
}

// revocationStatus returns Pebble's status of a certificate, with the reason code if it is revoked.
func (ca *testCA) revocationStatus(leaf *x509.Certificate) string {
	ca.t.Helper()
	response, err := ca.client.Get(fmt.Sprintf("https://%s/cert-status-by-serial/%x", ca.management, leaf.SerialNumber))
	if err != nil {
		ca.t.Fatal(err)
	}
	defer response.Body.Close()
	var status struct {
		Status string
		Reason int
	}
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil {
		ca.t.Fatal(err)
	}
	return fmt.Sprint(status.Status, " ", status.Reason)
}

// TestRevoke revokes a configured certificate with its own key, and an on-demand one with the account's.
func TestRevoke(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := newACMECluster(t, nil)
	c.configure(onDemandServer("url="+startApprovalEndpoint(t).URL) + autoServer("TLS", "web.test", ""))
	c.Start()
	n := c.Nodes[1]
	for _, test := range []struct{ name, cause, want string }{
		{name: "web.test", cause: "key-compromise", want: "Revoked 1"},
		{name: "shop.test", cause: "superseded", want: "Revoked 4"},
	} {
		serial := c.awaitServed(test.name)
		old, err := c.ca.handshake(c.tlsAddr[n], test.name)
		if err != nil {
			t.Fatal(err)
		}
		c.endpoint.setFault(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { w.WriteHeader(http.StatusBadGateway) })
		if err := n.CheckOutput("cannot revoke .*: the CA is unavailable", "cert", "revoke", test.name); err != nil {
			t.Error(err)
		}
		c.endpoint.setFault(nil)
		n.CLI("cert", "revoke", test.name, test.cause)
		if got := c.ca.revocationStatus(old[0]); got != test.want {
			t.Errorf("%s: the CA says %q, want %q", test.name, got, test.want)
		}
		c.awaitReplaced(test.name, serial)
	}
	c.endpoint.checkOrders(t, 4)
	n.AwaitOutput("certificate.revoke", "audit")
}

// TestOnDemandDocumentedSite runs the guide's configuration on a single node, with an issuer in place of Let's Encrypt.
func TestOnDemandDocumentedSite(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, nil)
	_, block, _ := strings.Cut(harness.CodeBlocks(t, "docs/guides/on-demand-certificates.md", "")[0].Text, "http {")
	w := &harness.WeirProcess{Dir: program.PublicTempDir(t), Addr: harness.FreeAddress(t)}
	addr := harness.FreeAddress(t)
	ca.httpTargets.set(w.Addr)
	site := strings.NewReplacer("listen 80", "listen "+w.Addr, "listen 443", "listen "+addr, "/var/lib/weir/", "data/").Replace(block)
	w.ReplaceConf(t, "error_log error.log; pid weir.pid; data data; events {} http { access_log off; "+ca.newEndpoint(t).issuer("ca", "challenge http;")+site)
	w.Start(t)
	approve := exec.Command(testbuild.Weir(t), "keyval", "set", "customers", "shop.customer.example", "1", "-p", w.Dir, "-c", w.ConfPath())
	if out, err := approve.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	if _, err := ca.handshake(addr, "shop.customer.example"); err != nil {
		t.Error(err)
	}
}
