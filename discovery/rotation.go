package discovery

import (
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
)

// Some name servers, such as Route 53, answer with a random subset of the servers. Such answers keep their size while servers leave and
// return. So do those of a rolling restart, and of caches that disagree. But a restart has begun with a larger answer, and brings each
// server back only once, and caches agree after one TTL.

const (
	// route53AnswerSize is the number of records in a multivalue answer of Route 53.
	route53AnswerSize = 8
	// An omitted server is kept for this many TTLs: the first if the answers may rotate, and the second once that is certain.
	suspectedRotationTTLs = 5
	certainRotationTTLs   = 30
	// Bounds of those times.
	minSuspectedRotationTime = 10 * time.Second
	minCertainRotationTime   = time.Minute
	maxRotationTime          = time.Hour
	// rotationProbes is how often a query is repeated at once to see whether a change is a rotation.
	rotationProbes = 2
	// minRotationSets is how many different answers a rotation needs. Two may be the sides of a failover.
	minRotationSets = 3
)

// rotationDetector follows the successive answers to one question. The zero value is ready to use.
type rotationDetector struct {
	largestSize int // of the answers within maxRotationTime
	largestAt   time.Time
	run         *rotationRun // nil unless the answers have changed recently without changing their size
}

// rotationRun describes a series of changes that keep the size of the answer.
type rotationRun struct {
	ttl          time.Duration // the longest
	changedAt    time.Time
	sets         []memberSet // up to minRotationSets different ones
	absences     map[member]absence
	probesLeft   int
	beforeProbes [2]memberSet // the change that is probed

	hasReturn              bool // a server has left and returned
	isSuspected, isCertain bool
}

// absence is the history of a server that has left the answer.
type absence struct {
	firstLeftAt time.Time
	numReturns  int
}

// followRotation passes the next answer of e to its rotationDetector.
func (w *watcher) followRotation(e *watchCacheEntry, before, after *dnsAnswer) {
	ttl := max(before.ttl, after.ttl, w.query.Resolver.Valid, minRefreshInterval) // a cache on the way does not know valid=
	w.keepOmitted = max(w.keepOmitted, e.rotation.observe(before, after, ttl))
	if run := e.rotation.run; run != nil && run.probesLeft > 0 {
		w.request(e)
	}
}

// observe records an answer. If it is a rotation, it returns how long to keep the servers that it omits.
func (d *rotationDetector) observe(before, after *dnsAnswer, ttl time.Duration) time.Duration {
	if size := max(before.len(), after.len()); size >= d.largestSize || time.Since(d.largestAt) > maxRotationTime {
		d.largestSize = size
		d.largestAt = time.Now()
	}
	if after.len() != before.len() || after.len() < d.largestSize {
		d.run = nil
		return 0
	}
	if d.run != nil && d.run.isOver() {
		d.run = nil
	}
	isProbe := d.run != nil && d.run.probesLeft > 0
	if isProbe {
		d.run.probesLeft--
	}
	if slices.Equal(before.addrs, after.addrs) && slices.EqualFunc(before.srvTargets, after.srvTargets, isSameEndpoint) {
		return 0
	}
	if d.run == nil {
		d.run = &rotationRun{absences: map[member]absence{}}
	}
	d.run.ttl = max(d.run.ttl, ttl)
	d.run.addChange(before.members(), after.members(), isProbe)
	return d.run.keepTime()
}

// isAnotherDraw reports whether the answer that observe has just got is only another part of mostly the same servers. A recheck must
// not use that, since each change moves hashed clients.
func (d *rotationDetector) isAnotherDraw(before, after *dnsAnswer) bool {
	if d.run == nil || !d.run.hasReturn || d.run.keepTime() == 0 {
		return false
	}
	both := before.members()
	listed := after.members()
	maps.DeleteFunc(both, func(m member, _ bool) bool { return !listed[m] })
	return 2*len(both) >= before.len() && len(both) < before.len()
}

func isSameEndpoint(a, b config.Record) bool { return targetMember(a) == targetMember(b) }

func (r *rotationRun) addChange(before, after memberSet, isProbe bool) {
	r.changedAt = time.Now()
	for _, set := range []memberSet{before, after} {
		if len(r.sets) < minRotationSets && !containsSet(r.sets, set) {
			r.sets = append(r.sets, set)
		}
	}
	numKept := 0
	for m := range before {
		if after[m] {
			numKept++
		} else if _, ok := r.absences[m]; !ok && len(r.absences) < maxAddrsPerName {
			r.absences[m] = absence{firstLeftAt: time.Now()}
		}
	}
	for m := range after {
		if a, ok := r.absences[m]; ok && !before[m] {
			r.hasReturn = true
			a.numReturns++
			r.absences[m] = a
			r.isCertain = r.isCertain || (a.numReturns > 1 && time.Since(a.firstLeftAt) > r.ttl && len(r.sets) == minRotationSets)
		}
	}
	resemblesRoute53 := len(after) == route53AnswerSize && numKept > 0
	changesAtOnce := isProbe && !containsSet(r.beforeProbes[:], after)
	r.isSuspected = r.isSuspected || resemblesRoute53 || changesAtOnce
	switch {
	case r.isSuspected || r.isCertain:
		r.probesLeft = 0
	case !isProbe && len(after) > 1: // a single address that changes is too common
		r.probesLeft = rotationProbes
		r.beforeProbes = [2]memberSet{before, after}
	}
}

func containsSet(list []memberSet, set memberSet) bool {
	return slices.ContainsFunc(list, func(other memberSet) bool { return maps.Equal(other, set) })
}

// keepTime returns how long to keep an omitted server, or 0 if nothing suggests a rotation.
func (r *rotationRun) keepTime() time.Duration {
	switch {
	case r.isCertain:
		return r.timeOf(certainRotationTTLs, minCertainRotationTime)
	case r.isSuspected:
		return r.timeOf(suspectedRotationTTLs, minSuspectedRotationTime)
	}
	return 0
}

// isOver reports whether the answer has stayed the same for longer than a rotating one would.
func (r *rotationRun) isOver() bool {
	return time.Since(r.changedAt) > max(r.keepTime(), r.timeOf(suspectedRotationTTLs, minSuspectedRotationTime))
}

func (r *rotationRun) timeOf(ttls int, atLeast time.Duration) time.Duration {
	return min(max(time.Duration(ttls)*r.ttl, atLeast), maxRotationTime)
}
