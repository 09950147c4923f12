package history

import (
	"cmp"
	"slices"
)

// Span is the time from Start up to but not including End, in Unix seconds.
type Span struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
}

// Spans is a set of seconds. Its elements are sorted and not empty, and they neither overlap nor touch.
type Spans []Span

// Union returns the seconds that are in s or in any of others.
func (s Spans) Union(others ...Span) (union Spans) {
	all := slices.Concat(s, others)
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.Start, b.Start) })
	for _, span := range all {
		switch last := len(union) - 1; {
		case span.Start >= span.End:
		case last >= 0 && span.Start <= union[last].End:
			union[last].End = max(union[last].End, span.End)
		default:
			union = append(union, span)
		}
	}
	return union
}

// Within returns the seconds of s that are in limit.
func (s Spans) Within(limit Span) (inside Spans) {
	for _, span := range s {
		span = Span{max(span.Start, limit.Start), min(span.End, limit.End)}
		if span.Start < span.End {
			inside = append(inside, span)
		}
	}
	return inside
}

// Without returns the seconds of s that are not in other.
func (s Spans) Without(other Spans) (rest Spans) {
	for _, span := range s {
		for _, hole := range other.Within(span) {
			if span.Start < hole.Start {
				rest = append(rest, Span{span.Start, hole.Start})
			}
			span.Start = hole.End
		}
		if span.Start < span.End {
			rest = append(rest, span)
		}
	}
	return rest
}

// Overlaps reports whether s has a second of span.
func (s Spans) Overlaps(span Span) bool {
	return slices.ContainsFunc(s, func(own Span) bool { return own.Start < span.End && span.Start < own.End })
}

// End returns the end of the last span, or 0 if s is empty.
func (s Spans) End() int64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].End
}
