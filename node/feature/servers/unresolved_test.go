package servers

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/upstream"
)

func TestServiceWithoutEndpointsIsNoDNSProblem(t *testing.T) {
	line := upstream.Server{Name: "web", DNSQuery: config.Question{Host: "web", Discovery: config.ServiceSelector{Provider: "kube"}}}
	h := upstreamHealth{name: "app", unresolvedLines: []upstream.Server{line}}
	h.unresolvedNames, h.emptyDiscoveryServices = namesOf(h.unresolvedLines)
	list := findProblems([]upstreamHealth{h}, nil)
	if got := list[len(list)-1].Description(); got != "app: no server is up: discovery has found no ready endpoints of the service web" {
		t.Errorf("got %q", got)
	}
}
