package outcome

import "slices"

// Window holds the recent attempts at one server, in numbered slots of time. Its user chooses their length. The zero value is empty.
type Window struct {
	slots []slot // oldest first; only those with counts
}

type slot struct {
	number int64
	counts Counts
}

// isAmongLast reports whether s is one of the n slots that end with current.
func (s *slot) isAmongLast(n int, current int64) bool {
	return s.number <= current && current-s.number < int64(n)
}

// Add adds counts to the current slot.
func (w *Window) Add(current int64, c Counts) {
	if len(w.slots) == 0 || w.slots[len(w.slots)-1].number != current {
		w.slots = append(w.slots, slot{number: current})
	}
	last := &w.slots[len(w.slots)-1]
	last.counts = last.counts.Plus(c)
}

// Sum returns the counts of the n slots that end with current.
func (w *Window) Sum(n int, current int64) (sum Counts) {
	for i := range w.slots {
		if s := &w.slots[i]; s.isAmongLast(n, current) {
			sum = sum.Plus(s.counts)
		}
	}
	return sum
}

// Keep drops all but the n slots that end with current.
func (w *Window) Keep(n int, current int64) {
	w.slots = slices.DeleteFunc(w.slots, func(s slot) bool { return !s.isAmongLast(n, current) })
}

// IsEmpty reports whether w has no counts.
func (w *Window) IsEmpty() bool { return len(w.slots) == 0 }
