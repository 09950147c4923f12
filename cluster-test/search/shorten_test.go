package search

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// shorten removes the steps and settings without which a history still fails. It tries long runs of steps first.
func shorten(h history, stillFails func(history) bool) history {
	for size := (len(h.steps) + 1) / 2; size > 0; size /= 2 {
		for end := len(h.steps); end >= size; end -= size {
			shorter := history{cluster: h.cluster, steps: slices.Concat(h.steps[:end-size], h.steps[end:])}
			if stillFails(shorter) {
				h = shorter
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(h.cluster)) {
		simpler := history{cluster: maps.Clone(h.cluster), steps: h.steps}
		delete(simpler.cluster, name)
		if stillFails(simpler) {
			h = simpler
		}
	}
	return h
}

func TestShortenKeepsOnlyTheCause(t *testing.T) {
	h, err := parseHistory("cluster nodes=5 entry=cloud\nlogin\nstop kill leader\nwait 5s\nlogin\nrepair\ndrain holder\nwait 5s\n")
	if err != nil {
		t.Fatal(err)
	}
	got := shorten(h, func(h history) bool {
		text := h.String()
		return strings.Contains(text, "cloud") && strings.Contains(text, "kill") && strings.Contains(text, "drain")
	})
	if want := "cluster entry=cloud\nstop kill leader\ndrain holder\n"; got.String() != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
