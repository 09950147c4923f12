package servers

import (
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
)

// Stream sessions have no status, like HTTP attempts without a response, but only the failed ones are errors.
func TestStreamSessionsAreNotErrors(t *testing.T) {
	t.Parallel()
	server := upstream.Server{}
	u := lb.UpstreamStatus{Config: &config.Upstream{Name: "db", Stream: true}, Servers: []upstream.Server{server}}
	u.Pool.Peers = []upstream.PeerStatus{{ServerLineID: server.LineID(u.Config.Key()), Requests: 5, Fails: 1, Responses: map[int]uint64{0: 5}}}
	if got := upstreamStatus(&u, &state.UpstreamEdits{}).Servers[0].Peers[0].Errors; got != 1 {
		t.Errorf("got %d errors, want 1", got)
	}
}
