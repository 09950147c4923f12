package protocols

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/lb/outcome"
)

// Stream sessions have no status, like HTTP attempts without a response, but only the failed ones are errors.
func TestStreamSessionCountsFromItsStart(t *testing.T) {
	t.Parallel()
	b := lbtest.New(t)
	fixture.Reload(t, b, fixture.StreamConf(`upstream u { server unix:%s/missing; server %s backup; }
		server { listen 127.0.0.1:9000 udp; proxy_pass u; }`, b.Dir, fixture.StartPacketServer(t, "spare")))
	if got := fixture.DialPackets(t, b, "127.0.0.1:9000").RoundTrip("a"); got != "spare a" {
		t.Fatalf("got %q", got)
	}
	peers := b.Upstreams("")[0].Pool.Peers
	if got, want := peers[0].Outcomes, (outcome.Counts{Attempts: 1, Errors: 1, Failures: 1}); got != want {
		t.Errorf("the missing server has %+v", got)
	}
	if got, want := peers[1].Outcomes, (outcome.Counts{Attempts: 1}); got != want {
		t.Errorf("the server with an open session has %+v", got)
	}
}
