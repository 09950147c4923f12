package notify

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

const (
	// maxRecords limits a ledger. A further problem waits until there is room.
	maxRecords = 5000
	// closedLifetime is how long a closed record stays, so that a node that has been away does not bring the problem back.
	closedLifetime = 7 * 24 * time.Hour
	// maxTextBytes limits each text of a recorded problem.
	maxTextBytes = 500
)

// ledger holds the records of one program by problem ID. It is a node-to-node and file format.
type ledger map[string]record

// record is what a program has been told about a problem, and what it has yet to be told. A closed record has only Updated.
type record struct {
	Problem admin.Problem `json:"problem,omitzero"`
	Ended   time.Time     `json:"ended,omitzero"`
	// Reported is the severity with which the program has got the start, or empty.
	Reported admin.Severity `json:"reported,omitempty"`
	// Recurrences counts how often the problem has ended and started again without a message.
	Recurrences int `json:"recurrences,omitempty"`
	// Updated is in Unix milliseconds, and grows with each change. Of two records the later one wins.
	Updated int64 `json:"updated"`
}

func (r *record) isClosed() bool { return r.Problem.ID == "" }

func (r *record) isOngoing() bool { return !r.isClosed() && r.Ended.IsZero() }

// isDue reports whether the program has yet to be told of a start, an end or a worse severity.
func (r *record) isDue() bool {
	return !r.isClosed() && (r.Reported == "" || !r.Ended.IsZero() || isWorse(r.Problem.Severity, r.Reported))
}

func severityRank(s admin.Severity) int {
	return slices.Index([]admin.Severity{admin.Notice, admin.Warning, admin.Critical}, s)
}

func isWorse(a, b admin.Severity) bool { return severityRank(a) > severityRank(b) }

// put replaces the record of a problem with one that wins against it, whatever the clock says.
func (l ledger) put(id string, r record, now time.Time) {
	r.Updated = max(now.UnixMilli(), l[id].Updated+1)
	l[id] = r
}

// open records that a problem has started. It reports false if there is no room.
func (l ledger) open(p admin.Problem, now time.Time) bool {
	r, known := l[p.ID]
	if !known && len(l) >= maxRecords {
		l.dropOldestClosed(maxRecords / 10)
	}
	if !known && len(l) >= maxRecords {
		return false
	}
	if !r.isClosed() {
		r.Recurrences++
		p.Since = r.Problem.Since
	}
	r.Problem = withShortTexts(p)
	r.Ended = time.Time{}
	l.put(p.ID, r, now)
	return true
}

// refresh updates an ongoing problem. The severity never falls, so a problem that wavers is reported once, and its end goes where its
// start went. A new cause alone is not worth replicating.
func (l ledger) refresh(p admin.Problem, now time.Time) {
	r := l[p.ID]
	old := r.Problem
	p.Since = old.Since
	if isWorse(old.Severity, p.Severity) {
		p.Severity = old.Severity
	}
	r.Problem = withShortTexts(p)
	l[p.ID] = r
	if p.Severity != old.Severity || !slices.Equal(p.Nodes, old.Nodes) {
		l.put(p.ID, r, now)
	}
}

func withShortTexts(p admin.Problem) admin.Problem {
	p.Text = shorten(p.Text, maxTextBytes)
	p.Cause = shorten(p.Cause, maxTextBytes)
	p.Action = shorten(p.Action, maxTextBytes)
	return p
}

func (l ledger) end(id string, at, now time.Time) {
	r := l[id]
	r.Ended = at.UTC().Truncate(time.Millisecond)
	l.put(id, r, now)
}

// due returns the records that the program has yet to get: ongoing problems first, and among them the worst.
func (l ledger) due() (list []record) {
	for _, r := range l {
		if r.isDue() {
			list = append(list, r)
		}
	}
	urgency := func(r *record) int {
		if r.isOngoing() || r.Problem.Kind == kindFailover {
			return 1 + severityRank(r.Problem.Severity)
		}
		return 0
	}
	slices.SortFunc(list, func(a, b record) int {
		return cmp.Or(cmp.Compare(urgency(&b), urgency(&a)), cmp.Compare(a.Problem.ID, b.Problem.ID))
	})
	return list
}

// markDelivered records that the program has got the events of these records.
func (l ledger) markDelivered(records []record, now time.Time) {
	for _, r := range records {
		next := record{}
		if r.isOngoing() {
			next = record{Problem: r.Problem, Reported: r.Problem.Severity}
		}
		l.put(r.Problem.ID, next, now)
	}
}

// merge takes the later records of other, and forgets those that were closed long ago.
func (l ledger) merge(other ledger, now time.Time) {
	for id, r := range other {
		if r.Updated > l[id].Updated {
			l[id] = r
		}
	}
	maps.DeleteFunc(l, func(_ string, r record) bool {
		return r.isClosed() && now.Sub(time.UnixMilli(r.Updated)) > closedLifetime
	})
	l.dropOldestClosed(len(l) - maxRecords)
}

func (l ledger) dropOldestClosed(n int) {
	if n <= 0 {
		return
	}
	var closed []string
	for id, r := range l {
		if r.isClosed() {
			closed = append(closed, id)
		}
	}
	slices.SortFunc(closed, func(a, b string) int { return cmp.Or(cmp.Compare(l[a].Updated, l[b].Updated), cmp.Compare(a, b)) })
	for _, id := range closed[:min(n, len(closed))] {
		delete(l, id)
	}
}

// digest is the same for ledgers that need no merge.
func (l ledger) digest() (sum uint64) {
	h := fnv.New64a()
	for id, r := range l {
		h.Reset()
		_, _ = h.Write(append(strconv.AppendInt(nil, r.Updated, 10), id...)) // a hash never fails
		sum ^= h.Sum64()
	}
	return sum
}
