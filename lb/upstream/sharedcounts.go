package upstream

import (
	"math/rand/v2"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/loadsync"
)

// A count is outdated when it reaches the other nodes. If they relied on it although its requests have ended, they would all choose the same
// peer. A process therefore discounts its recent requests by their delay relative to their duration. Requests that have lasted, such as
// WebSockets, count fully. Requests that are too short to matter cause no message.

const (
	// countScale is the count of one whole request.
	countScale = 16
	// periodInDelays is the length of a period. A request is recent in the period of its start and in the next one.
	periodInDelays = 8
	// maxDurationInDelays keeps one long request from dominating the mean duration.
	maxDurationInDelays = 64
)

// A count is trusted fully up to the first ratio of its delay to the mean duration, and not at all from the second.
const (
	fullTrustRatio = 0.2
	noTrustRatio   = 0.8
)

// countState is the part of a sharedLoad for the balancing methods.
type countState struct {
	sendsCounts  bool
	countsRecent bool                   // recent requests had some weight in the last report
	remoteCounts map[loadsync.Key]int64 // includes servers that this process does not have yet
	periodStarts [2]int64               // of the current and the previous period
}

func newCountState(now int64) countState {
	return countState{remoteCounts: map[loadsync.Key]int64{}, periodStarts: [2]int64{now + 1, now + 1}}
}

func comparesLoads(m *config.BalancingMethod) bool {
	return m.Kind == config.LeastConn || m.Kind == config.LeastTime || m.Two
}

// delay returns how long a change typically takes to reach the other processes.
func (l *sharedLoad) delay() time.Duration {
	return l.status.RoundTrip + max(l.pause, l.status.Interval)
}

// trust returns the weight, from 0 to 1, of a count of the given age.
func (l *sharedLoad) trust(age time.Duration) float64 {
	if l.meanDuration == 0 {
		return 1
	}
	ratio := float64(age) / float64(l.meanDuration)
	return min(max((noTrustRatio-ratio)/(noTrustRatio-fullTrustRatio), 0), 1)
}

func (s *sharedPeer) recordDuration(startedAt, now int64) {
	l := s.load
	if startedAt >= l.periodStarts[0] {
		s.recent[0]--
	} else if startedAt >= l.periodStarts[1] {
		s.recent[1]--
	}
	duration := min(max(time.Duration(now-startedAt), 1), maxDurationInDelays*l.delay())
	if l.meanDuration == 0 {
		l.meanDuration = duration
	}
	l.meanDuration += (duration - l.meanDuration) / 32
}

func (l *sharedLoad) reportCounts(r *loadsync.ZoneReport, now int64) {
	period := periodInDelays * l.delay()
	startsPeriod := now-l.periodStarts[0] >= int64(period)
	if startsPeriod {
		l.periodStarts = [2]int64{now + 1, l.periodStarts[0]}
	}
	discount := countScale - int64(l.trust(l.delay())*countScale)
	l.countsRecent = l.sendsCounts && discount < countScale
	for _, s := range l.peers {
		if startsPeriod {
			s.recent = [2]int32{0, s.recent[0]}
		}
		var count int64
		if l.sendsCounts {
			withheld := discount * int64(s.recent[0]+s.recent[1])
			count = countScale*int64(s.use.Active) - withheld
			if withheld > 0 {
				l.requestReport(period + 1)
			}
		}
		if count != s.reportedCount {
			s.reportedCount = count
			r.Counts = append(r.Counts, loadsync.Count{Key: s.account.Key, N: count})
		}
	}
}

func (l *sharedLoad) applyCounts(u *loadsync.ZoneUpdate) {
	if u.AllCounts {
		clear(l.remoteCounts)
		l.updateRemoteLoads()
	}
	for _, c := range u.Counts {
		c.StoreIn(l.remoteCounts)
		if s := l.peerByKey[c.Key]; s != nil {
			s.updateRemoteLoad()
		}
	}
}

func (l *sharedLoad) resetCounts() {
	for _, s := range l.peers {
		s.reportedCount = 0
	}
}

func (l *sharedLoad) updateRemoteLoads() {
	for _, s := range l.peers {
		s.updateRemoteLoad()
	}
}

// updateRemoteLoad converts the count of the other processes to whole requests. It rounds at random, so that the nodes choose different
// peers when the counts are uncertain.
func (s *sharedPeer) updateRemoteLoad() {
	l := s.load
	requests := l.trust(l.status.Silence) * float64(l.remoteCounts[s.account.Key]) / countScale
	s.remoteLoad = int32(min(max(requests+rand.Float64(), 0), noLimit/2))
	s.updateForeignLoad()
}

func (s *sharedPeer) updateForeignLoad() {
	s.record.hotState.foreignLoad = s.remoteLoad + s.use.Claims
	s.record.invalidateLoad()
}
