package poolsync

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/simnode"
)

func TestUpgradeKeepsNameInFailingSearchDomain(t *testing.T) {
	t.Parallel()
	for _, omitted := range []string{"results", "found_names"} { // either is enough
		simulate(t, func(t *testing.T, s *testCluster) {
			ns := s.startNameServer(t)
			ns.SetHost("app.staging.test", 1, simnode.Subnet+"11")
			ns.SetHost("app.test", 1, simnode.Subnet+"12")
			conf := fmt.Sprintf(`pid %s/pid; error_log stderr; events {} http { access_log off; resolver %s ipv6=off search=staging.test,test;
			upstream app { zone app 64k; server app resolve; } }`, s.Dir, ns.Addr)
			old := s.startNode(t, 1, conf)
			old.awaitPeers(t, "11")
			ns.On("app.staging.test", "A", dnstest.Response{Rcode: dnstest.ServerFailure})
			saved := saveLookupsWithout(t, old.pools, omitted)
			old.Stop()

			s.savedLookups = saved
			n := s.startNode(t, 1, conf)
			time.Sleep(10 * time.Second) // simulated
			for _, p := range n.Balancer.PeersOf("app") {
				if p.Addr.AddrPort.Addr().String() != simnode.Subnet+"11" {
					t.Errorf("without %s, the upstream has %v", omitted, p.Addr)
				}
			}
			ns.On("app.staging.test", "A", dnstest.Response{Rcode: dnstest.NameError})
			n.awaitPeers(t, "12")
		})
	}
}

func saveLookupsWithout(t *testing.T, pools *Service, field string) []byte {
	t.Helper()
	var saved bytes.Buffer
	if err := pools.SaveLookupResults(&saved); err != nil {
		t.Fatal(err)
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(saved.Bytes(), &fields); err != nil {
		t.Fatal(err)
	}
	delete(fields, field)
	text, _ := json.Marshal(fields) // it has just been decoded
	return text
}
