package monitor

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/request"
)

// applyLimit returns up to q.Limit of the traces, newest first.
func (q *TraceQuery) applyLimit(list []TracedRequest) []TracedRequest {
	newestFirst := func(a, b TracedRequest) int { return b.Time.Compare(a.Time) }
	slices.SortStableFunc(list, newestFirst)
	if q.Diverse && len(list) > q.Limit {
		list = interleave(list, causeOrPath)
		list = interleave(list, kindAndMagnitude)
		list = interleave(list, func(t *TracedRequest) string { return string(t.Kinds[0]) })
	}
	list = list[:min(len(list), max(q.Limit, 0))]
	slices.SortStableFunc(list, newestFirst)
	return list
}

// interleave returns the first trace of each group, then the second of each, and so on.
func interleave(list []TracedRequest, groupOf func(*TracedRequest) string) []TracedRequest {
	var rounds [][]TracedRequest
	seen := map[string]int{}
	for i := range list {
		group := groupOf(&list[i])
		round := seen[group]
		seen[group]++
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[round] = append(rounds[round], list[i])
	}
	return slices.Concat(rounds...)
}

func causeOrPath(t *TracedRequest) string {
	var first lb.TracedAttempt
	if len(t.Attempts) > 0 {
		first = t.Attempts[0]
	}
	if t.Kinds[0] == lb.TraceFailed {
		return fmt.Sprint(t.Server, t.Location, t.Status, first.Server, first.Message)
	}
	path, _, _ := strings.Cut(t.URI, "?")
	return t.Server + t.Location + path + first.Server
}

func kindAndMagnitude(t *TracedRequest) string {
	if t.Kinds[0] == lb.TraceSlow {
		return fmt.Sprint(lb.TraceSlow, bits.Len64(uint64(t.WaitMS/request.SlowWait.Milliseconds()))) // the classes in which a node keeps them
	}
	return string(t.Kinds[0])
}
