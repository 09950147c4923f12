package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

// futureLogTimeResetDelay is how long the Raft log's latest timestamp must stay MaxClockSkew ahead of the leader's clock
// before it is reset; a majority of voters must also agree with that clock. The delay is usually long enough for a
// wrong clock to be corrected.
//
// The timestamp otherwise never decreases, so after even a brief forward jump of a leader's clock it would stay in the
// future, and encryption keys would not come due for rotation.
const futureLogTimeResetDelay = 10 * time.Minute

// shouldResetLogTime reports whether the leader should propose ResetLogTime, because the latest timestamp in the Raft
// log is too far in the future.
func (c *Consensus) shouldResetLogTime(ctx context.Context, i *raftInstance) bool {
	if i.fsm.state().LogTime().Sub(c.opts.now()) < state.MaxClockSkew {
		c.logTimeInFutureSince = time.Time{}
		return false
	}
	if c.logTimeInFutureSince.IsZero() {
		c.logTimeInFutureSince = time.Now()
	}
	if time.Since(c.logTimeInFutureSince) < futureLogTimeResetDelay {
		return false
	}
	c.logTimeInFutureSince = time.Now() // reset the timer, so that if the voters' clocks disagree, they are not queried again at once
	voters := i.voters()
	inSync := 0
	hellos := c.collectVoterHellos(ctx)
	for _, id := range voters {
		if id == c.opts.ID || slices.ContainsFunc(hellos, func(h helloMessage) bool {
			return h.ID == id && c.opts.now().Sub(time.UnixMilli(h.Clock)).Abs() < state.MaxClockSkew
		}) {
			inSync++
		}
	}
	return 2*inSync > len(voters)
}

// warnClockSkew logs a warning, once per node, if the clock in hello message h differs from the local one by
// MaxClockSkew or more.
func (c *Consensus) warnClockSkew(h *helloMessage) {
	skew := time.UnixMilli(h.Clock).Sub(c.opts.now())
	if h.Clock == 0 || skew.Abs() < state.MaxClockSkew { // the oldest weir versions do not send their time
		return
	}
	if _, warned := c.warnedClockSkewNodes.LoadOrStore(h.ID, true); !warned {
		c.opts.Log.Warn(fmt.Sprintf("cluster: clock skew: node %q reports %s, this node %s; synchronize the clocks, or key rotation will be mistimed",
			cmp.Or(h.Name, string(h.ID)), time.UnixMilli(h.Clock).UTC().Format(time.RFC3339), c.opts.now().UTC().Format(time.RFC3339)))
	}
}
