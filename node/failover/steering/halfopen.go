package steering

import (
	"maps"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// stallTime is how long a handshake must have waited for the client to count as stalled. The kernel has repeated its part by then.
	stallTime = 1900 * time.Millisecond
	// halfOpenMemory is how long a handshake is remembered after the kernel has dropped it, as it does if it cannot send its part.
	halfOpenMemory = 10 * time.Second
	// maxHalfOpen bounds the work that a flood causes.
	maxHalfOpen = 1024
)

// halfOpenLog has the half-open connections of an address.
type halfOpenLog struct {
	seen      map[netif.Flow]sighting
	beganAt   time.Time // of the first scan of the present series
	scannedAt time.Time
}

type sighting struct{ first, last time.Time }

// scanHalfOpen updates the log, unless that is recent.
func (s *Service) scanHalfOpen(a *address) {
	if time.Since(a.halfOpen.scannedAt) >= comparisonInterval*3/4 && s.steerer != nil {
		flows, _ := s.steerer.HalfOpen(a.addr, a.ports.TCP) // without sock_diag, no handshake stalls
		a.halfOpen.add(flows)
	}
}

func (l *halfOpenLog) add(flows []netif.Flow) {
	now := time.Now()
	if now.Sub(l.scannedAt) > 3*comparisonInterval {
		*l = halfOpenLog{seen: map[netif.Flow]sighting{}, beganAt: now}
	}
	l.scannedAt = now
	maps.DeleteFunc(l.seen, func(_ netif.Flow, s sighting) bool { return now.Sub(s.last) > halfOpenMemory })
	for _, f := range flows {
		if s, isKnown := l.seen[f]; isKnown {
			l.seen[f] = sighting{first: s.first, last: now}
		} else if len(l.seen) < maxHalfOpen {
			l.seen[f] = sighting{first: now, last: now}
		}
	}
}

// numStalled counts the connections that have been half-open for stallTime.
func (l *halfOpenLog) numStalled() (count int) {
	for _, s := range l.seen {
		if s.last.Sub(s.first) >= stallTime {
			count++
		}
	}
	return count
}

// clients returns the client of each connection that was first seen after a time, and at least minAge ago.
func (l *halfOpenLog) clients(after time.Time, minAge time.Duration) (clients []netip.Addr) {
	for f, s := range l.seen {
		if s.first.After(after) && l.scannedAt.Sub(s.first) >= minAge {
			clients = append(clients, f.Client.Addr())
		}
	}
	return clients
}
