package canary

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/outcome"
)

func TestRouteOmitsIDs(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{
		"":                       "GET /",
		"/?a=/b":                 "GET /",
		"/api/v2/users/7/orders": "GET /api/v2/users/*",
		"/assets/app.3f9c.js":    "GET /assets/*",
		"/a%20b/\x1b/":           "GET /*/*/",
		strings.Repeat("a", 99):  "GET /*",
	} {
		if got := appendRoute(nil, []byte("GET"), []byte(target), maxSegments); string(got) != want {
			t.Errorf("%q: got %q, want %q", target, got, want)
		}
	}
}

func TestClassesAreBoundedAndLoseNoRequest(t *testing.T) {
	t.Parallel()
	s := NewSplit(Plan{})
	for i := range 26 * 26 {
		s.ClassCounters(Stable, []byte("GET"), fmt.Appendf(nil, "/%c%c", 'a'+i/26, 'a'+i%26), i%2 == 0).Record(outcome.Failed, 0)
	}
	upgraded := NewSplit(Plan{})
	upgraded.LoadClasses(s.Classes())
	var earlier uint64
	for _, c := range upgraded.NextStep(Plan{}).NextStep(Plan{}).Classes() {
		earlier += c.Earlier.Errors
	}
	if earlier != 26*26 || len(s.Classes()) > 162 {
		t.Errorf("%d requests in %d classes", earlier, len(s.Classes()))
	}
}
