package roll

import (
	"fmt"
	"time"

	"github.com/weir-lb/weir/internal/idle"
)

const (
	// abandonedAfter is how long a roll must have been silent before another one takes over its servers.
	abandonedAfter = 15 * time.Second
	// endedAfter is the same for a roll that has no server at the moment. A mistake only makes one of the two stop later.
	endedAfter = 2 * time.Second
)

// checkRivals returns an error if another roll of the upstream is running. While that is not known yet, it returns what to wait for.
func (r *roller) checkRivals(u *idle.UpstreamUsage) (waiting string, err error) {
	requiredSilence := map[string]time.Duration{}
	details := map[string]string{}
	if !r.hasBegun {
		for id := range u.RollAgesMS {
			requiredSilence[id] = endedAfter
		}
	}
	for i := range u.Servers {
		s := &u.Servers[i]
		if id := markerOf(s).rollID; id != "" && id != stoppedRollID && id != r.id {
			requiredSilence[id] = abandonedAfter
			details[id] = fmt.Sprintf(" (by %s, now at %s)", s.AdminStateActor, s.Address)
		}
	}
	for id, required := range requiredSilence {
		if r.rivalFoundAt[id].IsZero() {
			r.rivalFoundAt[id] = time.Now()
		}
		watchedFor := r.usageRequestedAt.Sub(r.rivalFoundAt[id])
		silence := watchedFor // the nodes forget a roll when they restart
		if ms, isKnown := u.RollAgesMS[id]; isKnown {
			silence = time.Duration(ms) * time.Millisecond
		}
		switch {
		case silence < watchedFor-pollInterval:
			return "", fmt.Errorf("another roll of upstream %q is running%s", u.Name, details[id])
		case silence < required:
			waiting = "an earlier roll may still be running" + details[id]
		}
	}
	return waiting, nil
}
