package management

import (
	"cmp"
	"crypto/x509"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startLocalCACluster starts nodes that have no issuer, and returns them with a CA that trusts the root which they print.
func startLocalCACluster(t *testing.T, nodes int, secretFile string) *acmeCluster {
	c := &acmeCluster{Cluster: harness.NewCluster(t, nodes), tlsAddr: map[*harness.Node]string{}}
	for _, n := range c.Nodes {
		c.tlsAddr[n] = harness.FreeAddress(t)
		n.HTTP = "server { listen " + n.Addr + "; } " + autoServer(c.tlsAddr[n], "localhost *.app.internal", "")
		n.Secret = cmp.Or(secretFile, n.Secret)
		n.WriteConf()
	}
	c.Start()
	c.Nodes[0].AwaitOutput("BEGIN CERTIFICATE", "cert", "root")
	c.ca = &testCA{t: t, dir: t.TempDir(), roots: x509.NewCertPool()}
	c.ca.roots.AppendCertsFromPEM([]byte(c.Nodes[0].CLI("cert", "root")))
	return c
}

// TestLocalCA checks that clients need the root only once: it outlasts renewals, restarts and the loss of the cluster.
func TestLocalCA(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := startLocalCACluster(t, 3, "")
	first := c.Nodes[0]
	serial := c.awaitServed("a.app.internal")
	root := c.ca.writeFile("root.crt", []byte(first.CLI("cert", "root")))
	if out, err := exec.Command(program.Require(t, "curl"), "-sS", "--noproxy", "*", "--cacert", root, "--connect-to", "localhost:443:"+c.tlsAddr[first],
		"https://localhost/").CombinedOutput(); string(out) != "ok" {
		t.Errorf("curl: %s, %v", out, err)
	}
	if err := first.CheckOutput("was not ordered from an ACME CA", "cert", "revoke", "localhost"); err != nil {
		t.Error(err)
	}
	c.ForEachNode((*harness.Node).Kill)
	c.Start()
	first.CLI("cert", "renew", "localhost")
	c.awaitReplaced("localhost", serial)
	file := filepath.Join(t.TempDir(), "backup")
	first.CLI("backup", file)

	rebuilt := startLocalCACluster(t, 1, first.Secret)
	rebuilt.awaitServed("localhost")
	rebuilt.Nodes[0].CLI("restore", file, "--force")
	rebuilt.ca = c.ca
	rebuilt.awaitServed("localhost")
}
