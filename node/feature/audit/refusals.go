package audit

import (
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// Anyone who reaches the API can cause refusals. They have groups of their own, and a node makes a bounded number of entries for
// them in each refusalPeriod, so that they can neither flush other entries nor load the disks and the other nodes.
const (
	refusedGroup         = "refused"         // callers with a name
	unauthenticatedGroup = "unauthenticated" // all others

	refusalPeriod = time.Minute
	// maxDistinctRefusals is how many entries of a group are made in a period. Further refusals are only counted: for maxSummaries
	// persons each, and then together.
	maxDistinctRefusals = 200
	maxSummaries        = 20
)

// refusalKey is what equal refusals have in common.
type refusalKey struct {
	entry      Entry // without Time and ID
	group, key string
}

// refusalCounter counts equal refusals.
type refusalCounter struct {
	stored *record
	count  int
}

// refusals holds the refusals of the current period.
type refusals struct {
	start    time.Time
	counters map[refusalKey]*refusalCounter
	perGroup map[string]int
}

// addRefusal stores a refusal and returns its record, or counts it and returns nil. s.mu must be held.
func (s *Service) addRefusal(r *record, isAuthenticated bool) *record {
	s.endRefusalPeriodIfDue()
	current := &s.refusals
	if current.counters == nil {
		*current = refusals{start: time.Now(), counters: map[refusalKey]*refusalCounter{}, perGroup: map[string]int{}}
	}
	r.RequestID = ""
	r.Group = unauthenticatedGroup
	if isAuthenticated {
		r.Group = refusedGroup
	}
	if current.counters[keyOf(r)] == nil && current.perGroup[r.Group] >= maxDistinctRefusals {
		r = summaryOf(r, r.Person)
	}
	if current.counters[keyOf(r)] == nil && current.perGroup[r.Group] >= maxDistinctRefusals+maxSummaries {
		r = summaryOf(r, "")
	}
	if counter := current.counters[keyOf(r)]; counter != nil {
		counter.count++
		return nil
	}
	r.ID = hashID(admin.NewRequestID())
	current.counters[keyOf(r)] = &refusalCounter{stored: r, count: 1}
	current.perGroup[r.Group]++
	s.addRevision(r)
	s.outputs.write(r)
	return r
}

func keyOf(r *record) refusalKey {
	key := refusalKey{entry: r.Entry, group: r.Group, key: r.Key}
	key.entry.Time = time.Time{}
	key.entry.ID = ""
	return key
}

// summaryOf returns the record that stands for r and other refusals that get no entry of their own.
func summaryOf(r *record, person string) *record {
	entry := Entry{
		Time:    r.Time,
		Person:  person,
		Node:    r.Node,
		Action:  "audit.summary",
		Details: "too many refusals within a minute to list each",
		Outcome: admin.Refused,
	}
	return &record{Entry: entry, Group: r.Group}
}

// storeRefusalCounts brings the entries of the current period up to date. s.mu must be held.
func (s *Service) storeRefusalCounts() {
	for _, counter := range s.refusals.counters {
		if counter.count > max(counter.stored.Count, 1) {
			counter.stored = new(*counter.stored)
			counter.stored.Count = counter.count
			s.addRevision(counter.stored)
		}
	}
}

// endRefusalPeriodIfDue calls endRefusalPeriod if the period is over. s.mu must be held.
func (s *Service) endRefusalPeriodIfDue() {
	if time.Since(s.refusals.start) >= refusalPeriod {
		s.endRefusalPeriod()
	}
}

// endRefusalPeriod stores the final counts and writes them to audit_log. s.mu must be held.
func (s *Service) endRefusalPeriod() {
	s.storeRefusalCounts()
	for _, counter := range s.refusals.counters {
		if counter.count > 1 {
			s.outputs.write(counter.stored)
		}
	}
	s.refusals = refusals{}
}

// updateRefusals makes the log show every refusal so far.
func (s *Service) updateRefusals() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storeRefusalCounts()
	s.endRefusalPeriodIfDue()
}
