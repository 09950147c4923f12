package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/lb/outcome"
)

// Some sites redirect a request to its own URL on purpose, for example to set a cookie, so the watch only warns of new such redirects.

const (
	minRedirectedShare      = 0.25 // of a location's responses
	minRedirectRatio        = 5    // to their share before
	maxRedirectLoopWarnings = 3
)

// findRedirectLoops returns warnings about the busy locations whose responses have turned into redirects to the requested URL.
func findRedirectLoops(watched map[outcome.Location]outcome.LocationSample, baseline trafficHistory, elapsed time.Duration) (warnings []string) {
	var list []*locationChange
	for key, after := range watched {
		if after.SelfRedirects == 0 {
			continue
		}
		if c := newLocationChange(key, baseline, after, elapsed); c.hasNewRedirectLoop() {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *locationChange) int { return cmp.Compare(b.after.SelfRedirects, a.after.SelfRedirects) })
	for _, c := range list[:min(len(list), maxRedirectLoopWarnings)] {
		warnings = append(warnings, fmt.Sprintf("%s redirects %s of its requests to the same URL, compared with %s before; "+
			`check its redirects and headers such as X-Forwarded-Proto, or run "weir config rollback"`,
			describeLocation(c.Location), c.after.SelfRedirectRate(), c.before.SelfRedirectRate()))
	}
	if more := len(list) - len(warnings); more > 0 {
		warnings = append(warnings, fmt.Sprintf("further locations that now redirect requests to the same URL: %d", more))
	}
	return warnings
}

// hasNewRedirectLoop reports whether redirects to the requested URL have replaced other responses. A client that runs into an old
// loop only adds to them.
func (c *locationChange) hasNewRedirectLoop() bool {
	criteria := outcome.Criteria{
		MinRatio:    minRedirectRatio,
		MinIncrease: minRedirectedShare,
		MinHits:     minErrorsForRollback,
		MinZScore:   minZScore,
	}
	hasRisen := criteria.Compare(c.after.SelfRedirectRate(), c.before.SelfRedirectRate()).Verdict == outcome.Worse
	others := float64(c.after.Served - c.after.SelfRedirects)
	return c.wasBusy() && hasRisen && others < (1-minRedirectedShare)*c.expected(c.before.Served-c.before.SelfRedirects)
}
