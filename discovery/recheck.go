package discovery

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/retry"
)

// A recheck is a lookup before the TTL has expired, because a server cannot be reached or weir has reloaded. It is repeated for a while,
// since DNS may lag behind, or list nothing while a server restarts.

const (
	recheckPeriod = time.Minute // how long rechecks are repeated after the last request
	// The pause between two rechecks doubles within these bounds, and starts again when another address fails.
	minRecheckPause = 100 * time.Millisecond
	maxRecheckPause = 5 * time.Second
	// maxRecheckBacklog is the longest wait for a recheckBudget. Further requests are dropped.
	maxRecheckBacklog = 50 * time.Second
)

var (
	nameRecheckRate  = rate{interval: time.Second, burst: 8}
	totalRecheckRate = rate{interval: 10 * time.Millisecond, burst: 100}
)

// Recheck reports that addresses of the watch of q cannot be reached. The zero address stands for all. It does not block.
func (r *Resolver) Recheck(q config.Query, addrs []netip.Addr) {
	if p, ok := r.progressOf(q); ok {
		for _, addr := range addrs {
			p.requestRecheck(addr, &r.watchRechecks)
		}
	}
}

// RecheckAll rechecks all names that are watched or cached. It does not block.
func (r *Resolver) RecheckAll() {
	for _, p := range r.progress.values() {
		p.requestRecheck(netip.Addr{}, &r.reloadRechecks)
	}
	r.recheckLookups()
}

// recheckBudget applies totalRecheckRate to many names. The zero value is ready to use.
type recheckBudget struct {
	mu     sync.Mutex
	tokens tokenBucket
}

// reserve returns when a requested recheck may begin, or false if too many wait.
func (b *recheckBudget) reserve() (time.Time, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Until(b.tokens.availableAt(totalRecheckRate, 0)) > maxRecheckBacklog {
		return time.Time{}, false
	}
	return time.Now().Add(b.tokens.reserve(totalRecheckRate)), true
}

// takeSpare reports whether a recheck may be repeated now.
func (b *recheckBudget) takeSpare() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !hasSpareToken(&b.tokens, totalRecheckRate) {
		return false
	}
	b.tokens.reserve(totalRecheckRate)
	return true
}

// hasSpareToken reports whether a repetition leaves half of the burst to the rechecks that are requested.
func hasSpareToken(b *tokenBucket, r rate) bool {
	return !time.Now().Before(b.availableAt(r, r.burst/2))
}

// recheckSchedule decides when one name is rechecked. The zero value has nothing to do.
type recheckSchedule struct {
	suspects map[netip.Addr]time.Time // when each address was last reported, within recheckPeriod
	lastAt   time.Time                // of the last recheck, even if it was skipped
	pause    time.Duration            // from then to its repetition
	tokens   tokenBucket
	total    *recheckBudget

	reservedAt time.Time // when total allows the recheck that is requested; zero if there is none
	isUrgent   bool      // that one is for a new suspect
}

// request asks for a recheck because of an address, within the budget total.
func (s *recheckSchedule) request(addr netip.Addr, total *recheckBudget) {
	if s.reservedAt.IsZero() || total != s.total {
		at, ok := total.reserve()
		if !ok {
			return
		}
		if s.reservedAt.IsZero() || at.Before(s.reservedAt) {
			s.reservedAt = at
		}
	}
	if s.suspects[addr].IsZero() || total != s.total {
		s.isUrgent = true
		s.pause = 0
	}
	if s.suspects == nil {
		s.suspects = map[netip.Addr]time.Time{}
	}
	s.suspects[addr] = time.Now()
	s.total = total
}

// next returns when take must be called, or false if the rechecks are over.
func (s *recheckSchedule) next() (time.Time, bool) {
	repeatAt := s.lastAt.Add(max(s.pause, minRecheckPause))
	switch {
	case s.reservedAt.IsZero():
		return repeatAt, len(s.suspects) > 0
	case s.isUrgent:
		return s.requestDueAt(), true
	}
	return earliest(repeatAt, s.requestDueAt()), true
}

// requestDueAt returns the time of the recheck that is requested.
func (s *recheckSchedule) requestDueAt() time.Time {
	pause := nameRecheckRate.interval
	if s.isUrgent {
		pause = minRecheckPause
	}
	return latest(latest(s.reservedAt, s.lastAt.Add(pause)), s.tokens.availableAt(nameRecheckRate, 0))
}

// take reports whether to recheck the name now.
func (s *recheckSchedule) take() bool {
	now := time.Now()
	if dueAt, ok := s.next(); !ok || now.Before(dueAt) {
		return false
	}
	isRequested := !s.reservedAt.IsZero() && !now.Before(s.requestDueAt())
	s.lastAt = now
	s.pause = retry.Backoff{Min: minRecheckPause, Max: maxRecheckPause}.Next(s.pause)
	maps.DeleteFunc(s.suspects, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > recheckPeriod })
	mayRepeat := len(s.suspects) > 0 && hasSpareToken(&s.tokens, nameRecheckRate)
	if !isRequested && !(mayRepeat && s.total.takeSpare()) {
		return false
	}
	s.reservedAt = time.Time{}
	s.isUrgent = false
	s.tokens.reserve(nameRecheckRate)
	return true
}
