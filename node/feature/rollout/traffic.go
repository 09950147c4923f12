package rollout

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

const (
	baselinePeriod = 30 * time.Second // how much of the traffic before a new version is compared with it
	maxIntervals   = 60               // how many intervals a trafficWindow keeps
)

// trafficInterval holds the outcomes of about one second. Its JSON form is part of the protocol between nodes.
type trafficInterval struct {
	Length  time.Duration   `json:"length_ns"`
	Traffic outcome.Traffic `json:"traffic"`
	version versionID       // the version that was active

	locations map[outcome.Location]outcome.Sample
}

// trafficHistory holds consecutive intervals, oldest first.
type trafficHistory []trafficInterval

// sum returns the outcomes of one kind, and the time in which they occurred.
func (h trafficHistory) sum(kind outcome.TrafficKind) (total outcome.Sample, length time.Duration) {
	for i := range h {
		total = total.Plus(h[i].Traffic[kind])
		length += h[i].Length
	}
	return total, length
}

// servedPerSecond returns the rate at which clients were served.
func (h trafficHistory) servedPerSecond(kind outcome.TrafficKind) float64 {
	total, length := h.sum(kind)
	return perSecond(total.Served, length)
}

func perSecond(n uint64, length time.Duration) float64 {
	return float64(n) / max(length, time.Millisecond).Seconds()
}

// numRequests returns the number of requests and stream sessions.
func (h trafficHistory) numRequests() uint64 {
	requests, _ := h.sum(outcome.Requests)
	sessions, _ := h.sum(outcome.Sessions)
	return requests.Total() + sessions.Total()
}

// split returns the intervals that began before the last period, and those within it.
func (h trafficHistory) split(period time.Duration) (earlier, last trafficHistory) {
	i := len(h)
	for i > 0 && h[i-1].Length <= period {
		i--
		period -= h[i].Length
	}
	return h[:i], h[i:]
}

// sinceFirstClient returns h without the intervals before its traffic began, which would understate the rate.
func (h trafficHistory) sinceFirstClient(kind outcome.TrafficKind) trafficHistory {
	for len(h) > 0 && h[0].Traffic[kind].Total() == 0 {
		h = h[1:]
	}
	return h
}

// trafficWindow records a node's recent traffic from its cumulative counts.
type trafficWindow struct {
	intervals trafficHistory
	version   versionID // the active version
	lastTotal outcome.Traffic
	lastTime  time.Time

	locationCounts func(reset bool) map[outcome.Location]outcome.Sample
}

// record ends an interval.
func (w *trafficWindow) record(total outcome.Traffic) {
	ended := w.openInterval(total)
	ended.locations = w.locationCounts(true)
	if !w.lastTime.IsZero() {
		w.intervals = append(w.intervals[max(0, len(w.intervals)-maxIntervals+1):], ended)
	}
	w.lastTotal = total
	w.lastTime = time.Now()
}

// recordIfDue ends the interval once it has lasted a second.
func (w *trafficWindow) recordIfDue(total func() outcome.Traffic) {
	if time.Since(w.lastTime) >= time.Second {
		w.record(total())
	}
}

// recordActivation ends the last interval of the previous version.
func (w *trafficWindow) recordActivation(version versionID, total outcome.Traffic) {
	w.record(total)
	w.version = version
}

func (w *trafficWindow) openInterval(total outcome.Traffic) (open trafficInterval) {
	if w.lastTime.IsZero() {
		return open
	}
	open.version = w.version
	open.Length = time.Since(w.lastTime)
	for kind := range total {
		open.Traffic[kind] = total[kind].Since(w.lastTotal[kind])
	}
	return open
}

// ofActiveVersion returns the intervals of the active version, including those before a version that was rolled back.
func (w *trafficWindow) ofActiveVersion() trafficHistory {
	return slices.DeleteFunc(slices.Clone(w.intervals), func(i trafficInterval) bool { return i.version != w.version })
}

// recent returns the last baselinePeriod of h, a part of w's intervals, given the current cumulative counts.
func (w *trafficWindow) recent(h trafficHistory, total outcome.Traffic) trafficHistory {
	_, last := append(slices.Clip(h), w.openInterval(total)).split(baselinePeriod)
	return last
}
