package ingress

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
)

// leaseHolder waits until a replica holds the Lease, and returns it and another one.
func (s *site) leaseHolder() (holder, other *kubernetes.Pod) {
	s.t.Helper()
	pods := s.pods()
	s.await("^found", func() string {
		var lease struct {
			Spec struct{ HolderIdentity string }
		}
		s.must(s.Call(http.MethodGet, kubernetes.Path("coordination.k8s.io/v1", "Lease", s.class, "weir-ingress"), nil, &lease))
		i := slices.IndexFunc(pods, func(p *kubernetes.Pod) bool { return strings.HasPrefix(lease.Spec.HolderIdentity, p.Name+"_") })
		if i < 0 {
			return "the holder is " + lease.Spec.HolderIdentity
		}
		holder = pods[i]
		other = pods[(i+1)%len(pods)]
		return "found"
	})
	return holder, other
}

// testImpairedReplica silently drops the packets between the replica that writes Events and the API server.
func testImpairedReplica(t *testing.T, c *controller) {
	s := c.newSite(t)
	deleted := s.add("path: /", "path: /deleted ;; service: other")
	impaired, healthy := s.leaseHolder()
	c.Network.Block(impaired.Host, c.Control)
	c.Network.Block(c.Control, impaired.Host)
	defer c.Network.Heal()

	s.must(c.Call(http.MethodDelete, ingressPath("app", deleted), nil, nil))
	s.must(c.ApplyObject(s.object("meanwhile", "path: /new ;; service: other ;; rate-limit: 5")))
	s.await(fromOther, func() string { return s.doAt(healthy, "/new") })
	s.awaitEvent("app", "meanwhile", "Warning AnnotationIgnored")
	s.await("cannot watch the API server", func() string { out, _ := impaired.Exec("weir", "status"); return out })
	s.expectAt(impaired, "/deleted", fromOther)
	s.expectAt(impaired, "/healthz | Host: 10.77.0.9", `\A200`)

	c.Network.Heal()
	s.awaitResponse("/new", fromOther)
	s.awaitResponse("/deleted", fromWeb)
	s.await("!cannot watch && !cannot write && standalone", func() string { out, _ := impaired.Exec("weir", "status"); return out })
}
