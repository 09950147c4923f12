package history

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/stats"
)

const (
	// maxArchivedNodes limits the nodes in an Archive. A node has its own record and usually two copies; the rest is for
	// nodes that are lost or now send their copies elsewhere.
	maxArchivedNodes = 16
	// maxSpans limits the separate periods that are remembered for a node that keeps restarting.
	maxSpans = 256
	// maxClockSkewSeconds is how far in the future the time of another node may be.
	maxClockSkewSeconds = 60 * 60
	// maxUnsavedExcerpts limits the excerpts that wait for a slow disk.
	maxUnsavedExcerpts = 256
)

// Archive holds the totals and events of this node, across restarts, and copies of those of a few others. The zero value
// is empty. Its methods are safe for concurrent use.
type Archive struct {
	mu      sync.Mutex
	records map[string]*nodeRecord // by node ID
	unsaved []Excerpt              // merged since the last call of takeUnsaved; incomplete if it has maxUnsavedExcerpts
}

// nodeRecord is the union of the excerpts of one node.
type nodeRecord struct {
	origin   Origin
	recorded Spans
	totals   map[stepKey]Total
	events   map[string][]Event // by kind, oldest first
}

// Merge adds what x has and the archive lacks.
func (a *Archive) Merge(x Excerpt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.unsaved) < maxUnsavedExcerpts {
		a.unsaved = append(a.unsaved, x)
	}
	r := a.records[x.Origin.ID]
	if r == nil {
		r = a.addRecord(x.Origin)
	}
	r.origin.FirstStart = cmp.Or(r.origin.FirstStart, x.Origin.FirstStart)
	if x.Recorded.End() >= r.recorded.End() {
		r.origin.Name = x.Origin.Name
	}
	r.mergeTotals(x.Totals)
	r.recorded = lastN(r.recorded.Union(x.Recorded...), maxSpans)
	for kind, list := range eventsByKind(x.Events) {
		r.events[kind] = lastN(UnionOfEvents(r.events[kind], list), maxEventsPerKind)
	}
}

func lastN[S ~[]E, E any](list S, n int) S { return slices.Delete(list, 0, max(0, len(list)-n)) }

// addRecord adds an empty record. In a full archive it replaces the one that ends first.
func (a *Archive) addRecord(origin Origin) *nodeRecord {
	if a.records == nil {
		a.records = map[string]*nodeRecord{}
	}
	if len(a.records) >= maxArchivedNodes {
		oldest := slices.MinFunc(a.sortedRecords(), func(x, y *nodeRecord) int { return cmp.Compare(x.recorded.End(), y.recorded.End()) })
		delete(a.records, oldest.origin.ID)
	}
	a.records[origin.ID] = &nodeRecord{origin: origin, totals: map[stepKey]Total{}, events: map[string][]Event{}}
	return a.records[origin.ID]
}

func (a *Archive) sortedRecords() []*nodeRecord {
	return slices.SortedFunc(maps.Values(a.records), func(x, y *nodeRecord) int { return cmp.Compare(x.origin.ID, y.origin.ID) })
}

// mergeTotals adds the new seconds of list to the steps that contain them. Only then does it compare the longer steps,
// which include those seconds.
func (r *nodeRecord) mergeTotals(list []Total) {
	for _, t := range list {
		if _, known := r.totals[t.key()]; known || t.Seconds != 1 || t.retention() == 0 {
			continue
		}
		if !r.recorded.Overlaps(Span{t.Start, t.Start + 1}) {
			r.addToLongerSteps(t)
		}
		r.totals[t.key()] = t
	}
	for _, t := range list {
		if t.Seconds > 1 && t.retention() > 0 && IsMoreComplete(t.counts(), r.totals[t.key()].counts()) {
			r.totals[t.key()] = t
		}
	}
}

func (r *nodeRecord) addToLongerSteps(second Total) {
	added := second.counts().Expand()
	for _, res := range resolutions[1:] {
		length := toSeconds(res.step)
		key := stepKey{second.Protocol, second.Start - second.Start%length, length}
		sum := r.totals[key].counts().Expand()
		sum.Add(added)
		r.totals[key] = newTotal(key, new(sum.Compact()))
	}
}

// IsMoreComplete reports whether a has counted more than b. Both are versions of the same time step of one node.
func IsMoreComplete(a, b *stats.CompactCounts) bool {
	return a.Requests()+a.FailedAttempts > b.Requests()+b.FailedAttempts
}

// Expire drops what is no longer retained at now, and what a wrong clock has dated in the future.
func (a *Archive) Expire(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	oldest := now.Add(-MaxRetention).Unix()
	latest := now.Unix() + maxClockSkewSeconds
	for id, r := range a.records {
		r.recorded = slices.DeleteFunc(r.recorded, func(s Span) bool { return s.End <= oldest || s.End > latest })
		maps.DeleteFunc(r.totals, func(_ stepKey, t Total) bool { return t.Start+t.Seconds < now.Unix()-t.retention() || t.Start > latest })
		for kind, list := range r.events {
			r.events[kind] = slices.DeleteFunc(list, func(e Event) bool { return e.Time.Unix() < oldest || e.Time.Unix() > latest })
		}
		if len(r.recorded)+len(r.totals) == 0 {
			delete(a.records, id)
		}
	}
}

// Excerpt is like History.Excerpt, for the node with the given ID. ok is false if the archive has nothing of that node.
func (a *Archive) Excerpt(id string, since int64) (x Excerpt, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.records[id]
	switch {
	case r == nil:
		return Excerpt{}, false
	case isIncrement(since, r.recorded.End()):
		return r.increment(since), true
	}
	return r.all(), true
}

// End returns the end of what the archive has of the node with the given ID, in Unix seconds, or 0 if it has nothing.
func (a *Archive) End(id string) int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r := a.records[id]; r != nil {
		return r.recorded.End()
	}
	return 0
}

// All returns everything that the archive holds.
func (a *Archive) All() (list []Excerpt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.sortedRecords() {
		list = append(list, r.all())
	}
	return list
}

func (r *nodeRecord) all() Excerpt {
	return Excerpt{
		Origin:   r.origin,
		Recorded: slices.Clone(r.recorded),
		Totals:   slices.Collect(maps.Values(r.totals)),
		Events:   selectEvents(r.events, func(*Event) bool { return true }, math.MaxInt),
	}
}

func (r *nodeRecord) increment(since int64) Excerpt {
	end := r.recorded.End()
	x := Excerpt{
		Origin:   r.origin,
		Recorded: r.recorded.Within(Span{since, end}),
		Events:   selectEvents(r.events, func(e *Event) bool { return e.happenedSince(since) }, math.MaxInt),
	}
	for second := since; second < end; second++ {
		for _, protocol := range protocols {
			if t, ok := r.totals[stepKey{protocol, second, 1}]; ok {
				x.Totals = append(x.Totals, t)
			}
		}
	}
	return x
}

// takeUnsaved returns the excerpts that were merged since the previous call. complete is false if there were too many.
func (a *Archive) takeUnsaved() (list []Excerpt, complete bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	list = a.unsaved
	a.unsaved = nil
	return list, len(list) < maxUnsavedExcerpts
}

// Events returns up to limit of each node's newest events that match.
func (a *Archive) Events(match func(*Event) bool, limit int) (list []Event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.sortedRecords() {
		list = append(list, selectEvents(r.events, match, limit)...)
	}
	return list
}

// NodeTotals holds the archived totals of one node in a window. It is sent to other nodes.
type NodeTotals struct {
	Origin   Origin   `json:"origin"`
	Recorded Spans    `json:"recorded"` // not limited to the window
	Series   []Series `json:"series"`
}

// Totals returns the totals of each node in the window of q. It ignores the key and the offset of q.
func (a *Archive) Totals(q Query) (list []NodeTotals) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.sortedRecords() {
		node := NodeTotals{Origin: r.origin, Recorded: slices.Clone(r.recorded)}
		for _, protocol := range protocols {
			if s := r.series(q.Window, protocol); len(s.Data) > 0 {
				node.Series = append(node.Series, q.reduce(s))
			}
		}
		list = append(list, node)
	}
	return list
}

func (r *nodeRecord) series(w Window, protocol string) Series {
	s := Series{Key: stats.Key{Kind: stats.Total, Protocol: protocol}}
	length := toSeconds(w.Step)
	for i := range min(w.Steps, maxWindowSteps) {
		if t, ok := r.totals[stepKey{protocol, w.Start.Unix() + int64(i)*length, length}]; ok {
			s.add(i, t.counts())
		}
	}
	return s
}
