package management

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quic-go/quic-go/http3"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestACMEInSharedConfig obtains a certificate for a shared configuration, serves it by HTTP/3, and restarts all nodes
// after a rotation of the cluster secret that encrypts both.
func TestACMEInSharedConfig(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	shared := newSharedCluster(t, 3, "")
	c := &acmeCluster{Cluster: shared.Cluster, ca: startCA(t, nil), tlsAddr: map[*harness.Node]string{}}
	c.endpoint = c.ca.newEndpoint(t)
	for _, n := range c.Nodes {
		c.tlsAddr[n] = harness.FreeAddress(t)
		harness.WriteTree(t, n.Path("local"), map[string]string{"tls.conf": fmt.Sprintf("listen %s ssl; listen %[1]s quic;", c.tlsAddr[n])})
	}
	c.validateAt(c.Nodes)
	shared.start()
	shared.upstream += c.endpoint.issuer("web", "challenge http;") +
		"server { include @local/tls.conf; server_name web.test; ssl_certificate auto; return 200; }"
	shared.mustApply(c.Nodes[0], shared.site("second", ""), "--now")
	serial := c.awaitServed("web.test")

	transport := &http3.Transport{TLSClientConfig: &tls.Config{ServerName: "web.test", RootCAs: c.ca.roots}}
	defer transport.Close()
	for _, n := range c.Nodes {
		c.Await("a response by HTTP/3", func() error {
			response, err := (&http.Client{Transport: transport, Timeout: harness.Timeout}).Get("https://" + c.tlsAddr[n])
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}

	c.Nodes[0].CLI("cluster", "keys", "rotate", "secret")
	for _, n := range c.Nodes {
		c.Await("the rotation", func() error {
			if !strings.Contains(n.Log(), "the cluster secret was rotated") {
				return fmt.Errorf("%s has the old secret", n.Name)
			}
			return nil
		})
	}
	c.ForEachNode((*harness.Node).Quit)
	c.Cluster.Start()
	shared.awaitServed("second")
	if c.awaitServed("web.test") != serial {
		t.Error("the certificate has changed")
	}
	c.endpoint.checkOrders(t, 1)
}
