package route

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/program"
)

// A lookup among 10,000 virtual servers or locations must be about as fast as among ten. The runs are interleaved
// because the machine's speed varies. The tolerance is 3% of the 30 µs that a request costs.
func TestMeasureLookupScaling(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const rounds, steps, allowed = 41, 20_000, 900 * time.Nanosecond
	var result []string
	for _, kind := range []string{"location", "exact location", "host", "wildcard host"} {
		var times [2][]time.Duration
		find := [2]func(n int) bool{newLookupFunc(t, kind, 10), newLookupFunc(t, kind, 10_000)}
		for range rounds {
			for i := range find {
				began := time.Now()
				for n := range steps {
					if !find[i](n) {
						t.Fatalf("%s %d was not found", kind, n)
					}
				}
				times[i] = append(times[i], time.Since(began)/steps)
			}
		}
		few := slices.Sorted(slices.Values(times[0]))[rounds/2]
		count := slices.Sorted(slices.Values(times[1]))[rounds/2]
		if count-few > allowed {
			t.Errorf("%s: %v among ten, %v among 10,000", kind, few, count)
		}
		result = append(result, fmt.Sprintf("%s %d and %d ns", kind, few.Nanoseconds(), count.Nanoseconds()))
	}
	measured.Record(t, "time to find a location or virtual server among 10 and among 10,000", rounds*steps, strings.Join(result, ", "))
}

// newLookupFunc builds a table of count entries and returns a function that looks them up in turn and reports success.
func newLookupFunc(t *testing.T, kind string, count int) func(n int) bool {
	texts := make([][]byte, count)
	if strings.HasSuffix(kind, "host") {
		hosts := NewHostTable(-1)
		for i := range count {
			name := fmt.Sprintf("shop%d.example.org", i)
			texts[i] = []byte(name)
			if kind == "wildcard host" {
				texts[i] = []byte("www." + name)
				name = "*." + name
			}
			if _, err := hosts.Add(nil, config.ServerName{Name: name}, i); err != nil {
				t.Fatal(err)
			}
		}
		return func(n int) bool { return hosts.Find(texts[n%count], nil) == n%count }
	}
	var list []*config.Location
	for i := range count {
		l := &config.Location{Kind: config.MatchPrefix, Pattern: fmt.Sprintf("/area%d/", i)}
		texts[i] = []byte(l.Pattern + "page.html")
		if kind == "exact location" {
			l.Kind = config.MatchExact
			texts[i] = []byte(l.Pattern)
		}
		list = append(list, l)
	}
	locations, err := CompileLocations(nil, list, func(l *config.Location) *config.Location { return l })
	if err != nil {
		t.Fatal(err)
	}
	return func(n int) bool { return locations.Find(texts[n%count], nil).Value == list[n%count] }
}
