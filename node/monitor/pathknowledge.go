package monitor

import (
	"maps"
	"time"

	"github.com/weir-lb/weir/lb/activity"
	"github.com/weir-lb/weir/lb/stats"
)

// pathKnowledge tells the paths that are usually answered quickly from long polls. It knows only paths at which requests have waited.
type pathKnowledge struct {
	usual     map[activity.PathID]usualLatency
	longPolls map[activity.PathID]time.Time // the last late answer at a path or location
	readAt    time.Time                     // when the top paths were last read
}

// usualLatency is the latency of a path before requests began to wait. Later values would include those whose clients give up.
type usualLatency struct {
	stats.TopLatency
	lastWait time.Time
}

const (
	// longPollTime is the wait from which an answer shows that a path is meant to take long.
	longPollTime = 2500 * time.Millisecond
	// How long the latency of a path is kept after its last wait, and a long poll after its last answer.
	usualLatencyLifetime = stats.TopKWindow
	longPollLifetime     = time.Hour
	maxKnownPaths        = 4000
)

func (l usualLatency) isFast() bool {
	return l.Samples >= 2 && l.MaxMS < float64(longPollTime.Milliseconds())
}

// isProvenFor reports whether the path has had far more immediate answers than the given number of unanswered requests. A long poll
// has only a few for each one that waits.
func (l usualLatency) isProvenFor(unanswered int) bool {
	const answersPerWait, maxMeanMS = 10, 100
	return l.isFast() && l.Samples >= uint64(answersPerWait*unanswered) && l.MeanMS < maxMeanMS
}

func locationID(w *activity.ServerWait) activity.PathID {
	return activity.PathIDOf(w.Server, []byte("location "+w.Location))
}

// recordAnswer learns from a response header that has taken long, although the server was working.
func (k *pathKnowledge) recordAnswer(now time.Time, w *activity.ServerWait) {
	if w.Duration < longPollTime {
		return
	}
	if k.longPolls == nil {
		k.longPolls = map[activity.PathID]time.Time{}
	}
	delete(k.usual, w.Path)
	k.longPolls[locationID(w)] = now
	if _, found := k.longPolls[w.Path]; found || len(k.longPolls) < maxKnownPaths {
		k.longPolls[w.Path] = now
	}
}

// mayBeLongPoll reports whether the location of w has had late answers. The path itself may be new, because it has an ID in it.
func (k *pathKnowledge) mayBeLongPoll(w *activity.ServerWait) bool {
	_, found := k.longPolls[locationID(w)]
	return found
}

// update looks up the paths at which requests have begun to wait.
func (k *pathKnowledge) update(now time.Time, waits []unansweredWaits, topRows func() []stats.TopRow) {
	maps.DeleteFunc(k.usual, func(_ activity.PathID, l usualLatency) bool { return now.Sub(l.lastWait) > usualLatencyLifetime })
	maps.DeleteFunc(k.longPolls, func(_ activity.PathID, at time.Time) bool { return now.Sub(at) > longPollLifetime })
	waitedFor := map[activity.PathID]bool{}
	for _, w := range waits {
		l := k.usual[w.Path]
		if _, isLongPoll := k.longPolls[w.Path]; isLongPoll {
			continue
		}
		if l.isFast() {
			l.lastWait = now
			k.usual[w.Path] = l
		}
		waitedFor[w.Path] = true
	}
	if len(waitedFor) == 0 || now.Sub(k.readAt) < time.Second/2 {
		return
	}
	k.readAt = now
	if k.usual == nil {
		k.usual = map[activity.PathID]usualLatency{}
	}
	for _, row := range topRows() {
		id := activity.PathIDOf(row.Server, []byte(row.Path))
		l := usualLatency{TopLatency: row.Latency, lastWait: now}
		known := k.usual[id]
		isBetter := !known.isFast() || (l.Samples > known.Samples && l.MaxMS < float64(activity.LongWait.Milliseconds()))
		isNeeded := waitedFor[id] && len(k.usual) < maxKnownPaths
		if isNeeded && l.isFast() && isBetter {
			k.usual[id] = l
		}
	}
}
