package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// Log time is monotonic, so a leader whose clock jumps ahead even briefly would leave it in the future, and keys would
// stop aging. Log time is therefore reset when it has been maxClockSkew ahead of the leader's clock for clockResetDelay
// (usually long enough for a wrong clock to be corrected) and a majority of voters agree with that clock.
const (
	maxClockSkew    = 5 * time.Minute
	clockResetDelay = 10 * time.Minute
)

// SetTime moves log time back to the leader's timestamp. Later timestamps in the state are clamped to it.
type SetTime struct{}

func (*SetTime) apply(d *draft) *refusal {
	if d.now-d.leaderTime < maxClockSkew.Milliseconds() {
		return refuse(Conflict, "the time of the log is right")
	}
	d.now = d.leaderTime
	for kind, ring := range d.rings {
		ring = slices.Clone(ring)
		for i := range ring {
			ring[i].Since = min(ring[i].Since, d.now)
		}
		d.rings[kind] = ring
	}
	var list []*cachedResult
	for _, old := range d.results.byIndex.All() {
		next := *old
		next.At = min(next.At, d.now)
		list = append(list, &next)
	}
	d.results, _ = newResultCache(list)
	return nil
}

// shouldResetLogTime reports whether the leader should propose SetTime.
func (c *Consensus) shouldResetLogTime(ctx context.Context, i *instance) bool {
	if i.fsm.state().Now().Sub(c.o.now()) < maxClockSkew {
		c.logAheadSince = time.Time{}
		return false
	}
	if c.logAheadSince.IsZero() {
		c.logAheadSince = time.Now()
	}
	if time.Since(c.logAheadSince) < clockResetDelay {
		return false
	}
	c.logAheadSince = time.Now() // if the voters disagree, check again after another delay
	voters, inSync := 0, 0
	var hellos []hello
	if c.o.Stream != nil {
		hellos = c.collectHellos(ctx)
	}
	for _, s := range i.servers() {
		if !s.voter {
			continue
		}
		voters++
		if s.id == c.o.ID || slices.ContainsFunc(hellos, func(h hello) bool {
			return h.ID == s.id && c.o.now().Sub(time.UnixMilli(h.Clock)).Abs() < maxClockSkew
		}) {
			inSync++
		}
	}
	return 2*inSync > voters
}

// warnClockSkew logs, once per node, that its clock differs from the local one.
func (c *Consensus) warnClockSkew(h *hello) {
	skew := time.UnixMilli(h.Clock).Sub(c.o.now())
	if h.Clock == 0 || skew.Abs() < maxClockSkew { // first-version binaries send no clock
		return
	}
	c.bootstrap.mu.Lock()
	warned := slices.Contains(c.bootstrap.skewedNodes, h.ID)
	if !warned {
		c.bootstrap.skewedNodes = append(c.bootstrap.skewedNodes, h.ID)
	}
	c.bootstrap.mu.Unlock()
	if !warned {
		c.o.Log.Warn(fmt.Sprintf("cluster: by the clock of node %q it is %s, by that of this node %s: set the one that is wrong, or keys are not changed in time",
			cmp.Or(h.Name, string(h.ID)), time.UnixMilli(h.Clock).UTC().Format(time.RFC3339), c.o.now().UTC().Format(time.RFC3339)))
	}
}
