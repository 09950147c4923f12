package guides

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

func TestDiscoveryGuidesFollowRegistry(t *testing.T) {
	t.Parallel()
	for kind, guide := range map[string]string{"consul": "consul.md", "kubernetes": "kubernetes-discovery.md"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			registry, provider := harness.StartFakeRegistry(t, kind)
			endpoints := harness.StartEndpoints(t, 3)
			registry.SetEndpoints(endpoints[:2]...)
			_, site, _ := strings.Cut(harness.CodeBlocks(t, "docs/guides/"+guide, "")[0].Text, "http {")
			site = strings.Replace(site, " tag=production", "", 1) // the fake registry has no tags
			w := startWithMainContext(t, provider+"http {"+site)
			w.AwaitBackends(4, "127.0.0.1 127.0.0.2")
			registry.SetEndpoints(endpoints[2])
			w.AwaitBackends(4, "127.0.0.3")
		})
	}
}

func TestZoneAwareRoutingGuide(t *testing.T) {
	t.Parallel()
	a, _ := harness.StartGuideBackend(t, "a")
	b, _ := harness.StartGuideBackend(t, "b")
	remote, _ := harness.StartGuideBackend(t, "remote")
	conf := harness.CodeBlocks(t, "docs/guides/zone-aware-routing.md", "")[0].Text
	for second, want := range map[string]string{b: "a/ b/", b + " down": "a/ remote/"} {
		servers := strings.NewReplacer("10.0.1.1:8080", a, "10.0.1.2:8080", second, "10.0.2.1:8080", remote)
		startWithMainContext(t, servers.Replace(conf)).AwaitBackends(6, want)
	}
}

// startWithMainContext runs a configuration that has directives before its http block.
func startWithMainContext(t *testing.T, conf string) *harness.Weir {
	t.Helper()
	main, site, _ := strings.Cut(strings.ReplaceAll(conf, "listen 80;", "listen LISTEN;"), "http {")
	return harness.StartWeir(t, site+main+" stream {") // StartWeir opens the http block, and closes the last one
}
