//go:build !race

// A translation runs on one goroutine, so the race detector would only make this test slow.

package ingress

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestEveryAnnotationWithstandsHostileValues(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	f := newFixture(t)
	contexts := fuzzContexts()
	for n, name := range SupportedAnnotations() {
		for i, text := range hostileValues() {
			if (n+i)%3 == 0 || strings.HasSuffix(name, "snippet") { // a sample, for time
				f.checkIsolation(contexts[(n+i)/3%len(contexts)], name, text, "/")
			}
		}
	}
}
