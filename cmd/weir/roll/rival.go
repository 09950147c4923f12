package roll

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/idle"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

const (
	// abandonedAfter is how long a roll must have been silent before another one takes over its servers.
	abandonedAfter = 15 * time.Second
	// endedAfter is the same for a roll that has no server at the moment. A mistake only makes one of the two stop later.
	endedAfter = 2 * time.Second
)

// checkRivals returns an error if another roll of one of the upstreams is running. While that is not known yet, it returns what to wait for.
func (r *roller) checkRivals(v *snapshot) (waiting string, err error) {
	for _, u := range v.upstreams {
		reason, err := r.checkRivalsOf(u, v.requestedAt)
		if err != nil {
			return "", err
		}
		waiting = cmp.Or(waiting, reason)
	}
	return waiting, nil
}

func (r *roller) checkRivalsOf(u *idle.UpstreamUsage, requestedAt time.Time) (waiting string, err error) {
	requiredSilence := map[string]time.Duration{}
	details := map[string]string{}
	if !r.hasBegun {
		for id := range u.RollAgesMS {
			requiredSilence[id] = endedAfter
		}
	}
	for i := range u.Servers {
		s := &u.Servers[i]
		// A roll that stops cannot change the marker of a server that discovery has withdrawn.
		if id := markerOf(s).rollID; isPresent(s) && !slices.Contains([]string{"", stoppedRollID, r.id}, id) {
			requiredSilence[id] = abandonedAfter
			details[id] = fmt.Sprintf(" (by %s, now at %s)", s.AdminStateActor, s.Address)
		}
	}
	if r.last.State == rollreport.Succeeded || r.last.State == rollreport.Failed {
		delete(requiredSilence, r.last.ID)
	}
	for id, required := range requiredSilence {
		if r.rivalFoundAt[id].IsZero() {
			r.rivalFoundAt[id] = time.Now()
		}
		watchedFor := requestedAt.Sub(r.rivalFoundAt[id])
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
