package release

import (
	"cmp"
	"slices"

	"github.com/weir-lb/weir/lb/canary"
)

// classSamples holds the counts of one class of requests, summed over all nodes.
type classSamples struct {
	canary.Class
	stable, candidate canary.Sample
	earlier           canary.Sample // the stable upstream in the earlier steps
}

// addCounts adds the request counts of a node.
func (t *mergedCanaryReport) addCounts(r *Report) {
	t.stableAndCanarySamples[canary.Stable].Add(&r.Samples[canary.Stable])
	t.stableAndCanarySamples[canary.Canary].Add(&r.Samples[canary.Canary])
	for _, counts := range r.Classes {
		c := t.class(counts.Class)
		c.stable.Add(new(counts.Sides[canary.Stable].Decode()))
		c.candidate.Add(new(counts.Sides[canary.Canary].Decode()))
		c.earlier.Add(new(counts.Earlier.Decode()))
	}
}

func (t *mergedCanaryReport) class(class canary.Class) *classSamples {
	if i := slices.IndexFunc(t.classes, func(c *classSamples) bool { return c.Class == class }); i >= 0 {
		return t.classes[i]
	}
	c := &classSamples{Class: class}
	t.classes = append(t.classes, c)
	return c
}

// samplePair holds the samples of both sides that are compared with each other.
type samplePair struct {
	canary.Class
	stable, candidate *canary.Sample
}

// pairClasses returns a pair for each class, or nil if the stable upstream has had no request during the release.
func pairClasses(classes []*classSamples, c comparisonCriteria) (pairs []samplePair) {
	var stableRequests uint64
	for _, class := range classes {
		p := samplePair{Class: class.Class, stable: &class.stable, candidate: &class.candidate}
		// Current requests are preferred, because they show a failure that both sides share, such as that of a database.
		n := class.stable.Requests()
		getsTooFew := (c.percent == 100 || c.stableIsBaseline) && n < c.minRequests
		if n == 0 || (getsTooFew && class.stable.Errors == 0) {
			p.stable = new(class.stable)
			p.stable.Add(&class.earlier)
		}
		stableRequests += p.stable.Requests()
		pairs = append(pairs, p)
	}
	if stableRequests == 0 {
		return nil
	}
	return pairs
}

func (p samplePair) String() string {
	route := cmp.Or(p.Route, "other routes")
	if p.HasSession {
		return route + " with a session"
	}
	return route
}
