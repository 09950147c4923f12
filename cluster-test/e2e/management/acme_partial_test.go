package management

import (
	"crypto/x509"
	"errors"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestACMERenewalWithoutAMovedName lets a short-lived certificate become due after one of its names has lost its address.
func TestACMERenewalWithoutAMovedName(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ca := startCA(t, map[string]any{"profiles": map[string]any{"default": map[string]any{"validityPeriod": 15}}})
	addr := harness.FreeAddress(t)
	w := startACMENode(t, ca, addr, ca.newEndpoint(t).issuer("ca", "")+plainServer+autoServer(addr, "shop.test old.test", ""))
	ca.awaitCertificate(w, addr, "old.test", nil)
	ca.movedNames.Store("old.test.", true)
	w.AwaitLog("issued by ca without old.test")
	partial := ca.awaitCertificate(w, addr, "shop.test", nil)
	ca.awaitCertificate(w, addr, "shop.test", partial)

	ca.movedNames.Clear()
	w.Await(func() error {
		chain, err := ca.handshake(addr, "shop.test")
		if err != nil {
			return err
		}
		return chain[0].VerifyHostname("old.test")
	})
}

// TestPartialCertificateInACluster keeps a name that does not validate on its previous certificate, through a change of leader, a
// restart, and a step back to the last release.
func TestPartialCertificateInACluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	lastRelease := testbuild.LastReleaseWeir(t)
	c := newACMECluster(t, nil)
	current := c.Binary
	old := newTestCertificate(t, "old.test")
	previousCA := &testCA{roots: x509.NewCertPool()}
	previousCA.roots.AppendCertsFromPEM(old.Certificate)
	c.ca.movedNames.Store("old.test.", true)
	c.configure(fileServer("TLS", old))
	c.Start()
	c.configure(autoServer("TLS", "shop.test old.test", ""))
	c.reload(c.Nodes...)
	partial := c.awaitServed("shop.test")
	restart := func(binary string, nodes ...*harness.Node) {
		t.Helper()
		c.Binary = binary
		for _, n := range nodes {
			n.Kill()
		}
		for _, n := range nodes {
			n.Launch()
		}
		c.Binary = current // for commands
		for _, n := range nodes {
			n.AwaitServing()
		}
		c.AwaitFormed()
		if c.awaitServed("shop.test") != partial {
			t.Fatal("the partial certificate was ordered again")
		}
	}
	expectPrevious := func(nodes ...*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			c.Await("the previous certificate at "+n.Name, func() error {
				_, err := previousCA.handshake(c.tlsAddr[n], old.name)
				return err
			})
			n.AwaitOutput("lacks old.test", "cert", "list")
			if text, exitCode := n.Status(); exitCode == 0 || !strings.Contains(text, "validation of old.test failed") {
				t.Errorf("exit code %d:\n%s", exitCode, text)
			}
		}
	}
	restart(current, c.Leader())
	expectPrevious(c.Nodes...)
	restart(lastRelease, c.Nodes[0])
	expectPrevious(c.Nodes...)

	restart(lastRelease, c.Nodes[1:]...)
	failures := func() (count int) {
		for _, n := range c.Nodes {
			count += strings.Count(n.Log(), "validation of old.test failed")
		}
		return count
	}
	before := failures()
	c.Nodes[0].CLI("cert", "renew", "shop.test")
	c.Await("an attempt of the last release", func() error {
		if failures() == before {
			return errors.New("none has failed")
		}
		return nil
	})
	restart(current, c.Nodes...)
	expectPrevious(c.Nodes...)

	c.ca.movedNames.Clear()
	c.Nodes[0].CLI("cert", "renew", "old.test")
	if c.awaitServed("old.test") != c.awaitServed("shop.test") {
		t.Error("the names do not share a certificate")
	}
	c.AwaitHealthy()
}
