package audit

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxEntriesPerGroup is how many of a group's newest entries are kept.
	MaxEntriesPerGroup = 5000
	// maxGroups bounds the log, whatever a backup or a newer version contains.
	maxGroups = 64
)

// recordSet holds the newest records of each group. Two sets that have merged the same records, in any order, are equal. It is not
// safe for concurrent use.
type recordSet struct {
	byID         map[string]*record
	groups       map[string][]*record // oldest first
	lastSequence int64
}

func newRecordSet() *recordSet {
	return &recordSet{byID: map[string]*record{}, groups: map[string][]*record{}}
}

// nextSequence returns the sequence number for a new record.
func (s *recordSet) nextSequence() int64 {
	s.lastSequence = max(s.lastSequence+1, time.Now().UnixMicro())
	return s.lastSequence
}

func compareAge(a, b *record) int {
	return cmp.Or(cmp.Compare(a.Sequence, b.Sequence), cmp.Compare(a.ID, b.ID))
}

// merge adds a normalized record, unless the set has a better revision or the record is too old. It returns the previous revision.
func (s *recordSet) merge(r *record) (previous *record, stored bool) {
	previous = s.byID[r.ID]
	if previous != nil && !r.supersedes(previous) {
		return previous, false
	}
	if _, known := s.groups[r.Group]; !known && len(s.groups) >= maxGroups {
		return previous, false
	}
	if previous != nil {
		at, _ := slices.BinarySearchFunc(s.groups[previous.Group], previous, compareAge)
		s.groups[previous.Group] = slices.Delete(s.groups[previous.Group], at, at+1)
	}
	s.lastSequence = max(s.lastSequence, r.Sequence)
	at, _ := slices.BinarySearchFunc(s.groups[r.Group], r, compareAge)
	group := slices.Insert(s.groups[r.Group], at, r)
	s.byID[r.ID] = r
	if len(group) > MaxEntriesPerGroup {
		delete(s.byID, group[0].ID)
		group[0] = nil
		group = group[1:]
	}
	s.groups[r.Group] = group
	return previous, s.byID[r.ID] != nil
}

// all returns the records, those of each group oldest first.
func (s *recordSet) all() []*record {
	list := make([]*record, 0, len(s.byID))
	for _, group := range s.groups {
		list = append(list, group...)
	}
	return list
}

// digests returns a number for each group that differs between two sets if the group does.
func (s *recordSet) digests() map[string]uint64 {
	digests := map[string]uint64{}
	for name, group := range s.groups {
		var digest uint64
		for _, r := range group {
			digest ^= r.fingerprint
		}
		digests[name] = digest
	}
	return digests
}
