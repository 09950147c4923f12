package failover

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/gossip"
)

func TestNodeThatHasJustStartedIsUnproven(t *testing.T) {
	t.Parallel()
	const followTimeout = time.Hour
	ago := func(d time.Duration) *time.Time { return new(time.Now().Add(-d)) }
	for _, c := range []struct {
		name                    string
		appeared, portsOpenedAt *time.Time
		want                    bool
	}{
		{"it has just started", ago(time.Minute), ago(3 * time.Hour), true},
		{"it has had time to check", ago(2 * time.Hour), ago(3 * time.Hour), false},
		{"this node has just started", ago(2 * time.Minute), ago(time.Minute), false},
		{"this node is starting", ago(time.Minute), nil, false},
	} {
		if got := isUnproven(gossip.Member{AliveChangedAt: *c.appeared}, c.portsOpenedAt, followTimeout); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
