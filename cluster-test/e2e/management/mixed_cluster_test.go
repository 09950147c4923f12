package management

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/release"
)

// TestReplicatedDocumentsInMixedCluster runs discovery, outlier ejection, canary releases and the shared configuration beside a node of
// the last release, as leader and as follower.
func TestReplicatedDocumentsInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c := harness.NewCluster(t, 3)
	endpoints := harness.StartEndpoints(t, 2)
	mixed := harness.NewMixedCluster(c)
	registry, provider := harness.StartFakeRegistry(t, "consul")
	registry.SetEndpoints(endpoints[0])
	errorPercent := new(atomic.Int64)
	errorPercent.Store(100)
	good := startFailingBackend(t, "good", new(atomic.Int64))
	bad := startFailingBackend(t, "bad", errorPercent)
	for _, n := range c.Nodes {
		n.MainConf = provider + " shared_config { local local; }"
		n.HTTP = fmt.Sprintf(`upstream app { zone app 64k; outlier_detection time=1h latency=off; server %s; server %s; }
			upstream found { zone found 64k; server web discovery=consul; }
			server { listen %s; location / { proxy_pass http://app; } location /found { proxy_pass http://found; } }`, good, bad, n.Addr)
		n.WriteConf()
		harness.WriteTree(t, n.Path("local"), map[string]string{"listen.conf": "listen " + n.Addr + ";"})
	}
	current := c.Nodes[0]
	old := c.Nodes[2]
	for n, binary := range map[*harness.Node]string{current: mixed.NewBinary, c.Nodes[1]: mixed.NewBinary, old: mixed.OldBinary} {
		c.Binary = binary
		n.Launch()
	}
	c.Binary = mixed.NewBinary
	for _, n := range c.Nodes {
		n.AwaitServing()
	}
	c.AwaitFormed()
	sendFromManyClients(t, addrs(c)...)
	awaitEjected(c, bad)

	for i, step := range []struct{ leader, via *harness.Node }{{leader: old, via: current}, {leader: current, via: old}} {
		mixed.MakeLeader(step.leader)
		c.AwaitFormed()
		endpoint := endpoints[1-i]
		registry.SetEndpoints(endpoint)
		for _, n := range c.Nodes {
			c.Await("the discovered server", func() error { return checkResponse(n, "GET", "/found", "200 "+endpoint.Addr.Addr().String()) })
		}
		requestID := strings.Repeat(fmt.Sprint(i+1), 32)
		step.via.AwaitOutput("running, step 1", "release", "start", "app", "--to", "found", "--min-requests", "1000000", "--request", requestID)
		c.AwaitRelease(release.Running, 1)
		step.leader.CLI("release", "abort", "app")
		c.AwaitRelease(release.Aborted, 1)
	}
	shared := &sharedCluster{Cluster: c, upstream: "upstream app { server " + good + "; }"}
	shared.mustApply(old, shared.site("shared", ""), "--now", "--force") // it drops the upstream of the releases
	shared.awaitServed("shared")
	for _, n := range c.Nodes {
		if log := n.Log(); strings.Contains(log, "[alert]") || strings.Contains(log, "[emerg]") {
			t.Errorf("%s has failed:\n%s", n.Name, log)
		}
		n.CheckNoFormatErrors()
	}
}
