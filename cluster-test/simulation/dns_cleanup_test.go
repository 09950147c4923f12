package simulation

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// A dead node does not keep the answer, because it gets the current version when it returns.
func TestReturningUpstreamHasNoOldAddresses(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	runVersionedSite(t, 3, func(s *versionedSite) {
		old := s.AddBackend("old")
		s.ChangeDNS(func(view *dnstest.Server) {
			view.SetHost("kept.test", 60, s.backend.Machine.Addr.String())
			view.SetHost("old.test", 60, old.Machine.Addr.String())
		})
		apply := func(names ...string) {
			text := "http { resolver " + nodetest.NameServer + "; server { listen 80; }"
			for _, name := range names {
				text += fmt.Sprintf(" upstream %s { zone %[1]s; server %[1]s.test:8080 resolve; }", name)
			}
			s.apply(s.Nodes[0].WriteFile("site.conf", text+" }"), "--now")
		}
		apply("kept", "old")
		time.Sleep(5 * time.Second)
		s.Nodes[2].Kill()
		time.Sleep(15 * time.Second)
		apply("kept")
		time.Sleep(2*time.Minute + 20*time.Second)

		for _, n := range s.Running() {
			n.DNS.FailAll()
			n.Stop()
		}
		for _, n := range s.Nodes[:2] {
			n.Launch()
		}
		s.Await("the kept answer", func() error { return checkCommandResult(s.Nodes[0], 0, s.backend.Addr, "upstream", "list") })
		s.Leader()
		apply("kept", "old")
		if list := s.Nodes[0].MustRun("upstream", "list"); strings.Contains(list, old.Machine.Addr.String()+":") {
			t.Errorf("the old address is back:\n%s", list)
		}
	})
}
