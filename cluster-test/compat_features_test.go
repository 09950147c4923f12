package clustertest

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/internal/testtier"
	"github.com/weir-lb/weir/node/feature/release"
)

// TestNewFeaturesBesideOlderNode runs the features that store replicated documents beside a node of the second release, as
// follower and as leader. Discovery works; canary releases, outlier ejection and the shared configuration are refused until
// that node is upgraded.
func TestNewFeaturesBesideOlderNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	c, endpoints, errorPercent := newCluster(t, 3), startEndpoints(t, 2), new(atomic.Int64)
	v := &mixedCluster{cluster: c, oldBinary: buildCommit(t, secondVersion), newBinary: c.binary}
	registry, provider := startFakeRegistry(t, "consul")
	registry.SetEndpoints(endpoints[0])
	errorPercent.Store(100)
	good, bad := startFailingBackend(t, "good", new(atomic.Int64)), startFailingBackend(t, "bad", errorPercent)
	configure := func(n *clusterNode, mainConf, outlierDetection, server string) {
		n.mainConf, n.http = mainConf, fmt.Sprintf(`upstream app { zone app 64k; %s server %s; server %s; } upstream found { zone found 64k; server %s; }
			server { listen %s; location / { proxy_pass http://app; } location /found { proxy_pass http://found; } }`, outlierDetection, good, bad, server, n.addr)
		n.writeConf()
	}
	startNew := func(n *clusterNode) {
		configure(n, provider+" shared_config { local local; }", "outlier_detection time=1h latency=off;", "web discovery=consul")
		n.start()
	}
	awaitFound := func(endpoint int, nodes ...*clusterNode) {
		t.Helper()
		registry.SetEndpoints(endpoints[endpoint])
		for _, n := range nodes {
			c.await("the discovered server", func() error {
				return n.checkResponse("GET", "/found", "200 "+endpoints[endpoint].Addr.Addr().String())
			})
		}
	}
	first, second, old := c.nodes[0], c.nodes[1], c.nodes[2]
	configure(old, "", "", good)
	v.startWith(old, v.oldBinary)
	startNew(first)
	startNew(second)
	c.awaitFormed()
	sendFromManyClients(t, c.addrs()...)
	shared := &sharedCluster{cluster: c, upstream: "upstream app { server " + good + "; }"}
	site := shared.site("shared", "")
	for _, n := range c.nodes {
		writeTree(t, n.path("local"), map[string]string{"listen.conf": "listen " + n.addr + ";"})
	}

	const refusal = "which the weir version on n3 does not support; nothing was changed"
	for i, leader := range []*clusterNode{old, first} {
		v.makeLeader(leader)
		c.awaitFormed()
		first.awaitOutput(refusal, "release", "start", "app", "--to", "found")
		second.awaitOutput(refusal, "config", "apply", site, "--now")
		first.awaitOutput("no releases", "release", "status")
		c.await("the message about outliers", func() error {
			return checkLogged("cannot replicate the outlier ejections: the weir version on n3", first, second)
		})
		awaitFound(1-i, first, second)
		if err := old.checkResponse("GET", "/found", "200 good"); err != nil {
			t.Error(err)
		}
	}
	if log := old.log(); strings.Contains(log, "[alert]") || strings.Contains(log, "[emerg]") {
		t.Errorf("the older node has failed:\n%s", log)
	}
	old.checkNoFormatErrors()

	old.quit()
	startNew(old)
	c.awaitEjected(bad)
	awaitFound(1, c.nodes...)
	first.awaitOutput("running, step 1", "release", "start", "app", "--to", "found", "--min-requests", "1000000", "--request", strings.Repeat("1", 32))
	c.awaitRelease(release.Running, 1)
	shared.mustApply(second, site, "--now")
	shared.awaitServed("shared")

	// An older node that joins now cannot follow the log, and must not prevent a rollback.
	late := c.newNode(4)
	configure(late, "", "", good)
	c.binary = v.oldBinary
	late.launch()
	c.binary = v.newBinary
	first.awaitOutput("older version: +n4", "cluster", "status")
	first.awaitOutput("aborted, all clients on app", "release", "abort", "app")
}

// awaitOutput repeats a weir command, which may fail, until its output matches a regular expression.
func (n *clusterNode) awaitOutput(want string, args ...string) {
	n.cluster.t.Helper()
	n.cluster.await("the output "+want, func() error { return n.checkOutput(want, args...) })
}
