package statesync

import (
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/simnode"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// numPeersWithReports returns for how many peers a node keeps other nodes' health reports. Nothing but the memory shows them.
func (l *testNode) numPeersWithReports() int {
	synctest.Wait()
	checker := reflect.ValueOf(l.Balancer).Elem().FieldByName("healthChecker").Elem()
	return checker.FieldByName("receivedReports").FieldByName("reportsByPeer").Len()
}

func TestHealthReportsLeaveAndReturnWithPeer(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, s *testCluster) {
		s.StartBackends(t, "one", "two")
		nodes := s.startThreeNodes(t, fmt.Sprintf(`upstream app { zone app 64k; server %[1]s11:8080; server %[1]s12:8080; health_check; }
			server { listen 80; location / { proxy_pass http://app; } }`, simnode.Subnet))
		n := nodes[1]
		awaitReports := func(want int) {
			t.Helper()
			simnode.Eventually(t, fmt.Sprint("reports on ", want, " peers"), func() bool { return n.numPeersWithReports() == want })
		}
		awaitReports(2)

		// The first node loses the peer before the others do, so that their withdrawals come late.
		id := overlay.ServerID("app", &config.ServerLine{Address: simnode.Subnet + "12:8080"})
		target := state.Target{Upstream: "app", ID: id, InConfig: true}
		local := &simnode.State{State: &state.State{}}
		local.MustApply(t, &state.RemoveServer{Target: target})
		withoutPeer, _, _ := new(overlay.Builder).Build(local.State)
		setOverlay := func(remove bool) {
			n.syncer.updateOverlay(func(w *overlayWriter) {
				w.committed.Index++
				w.committed.Upstreams = nil
				if remove {
					w.committed.Upstreams = withoutPeer.Upstreams
				}
			})
			time.Sleep(2 * peerRefreshInterval)
		}
		setOverlay(true)
		awaitReports(1)
		setOverlay(false)
		awaitReports(2) // although gossip does not deliver them again
	})
}
