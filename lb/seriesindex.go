package lb

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/weir-lb/weir/lb/stats"
)

// seriesIndex holds the statistics series of a generation. It is filled during compilation and read-only afterwards.
type seriesIndex struct {
	groups map[seriesGroupKey]*seriesGroup

	sortOnce sync.Once // sorting waits for the first reader, because it would slow down a reload
	sorted   map[stats.SeriesKind][]*stats.Series
}

// seriesGroupKey identifies a total, a virtual server or an upstream.
type seriesGroupKey struct {
	name     string
	kind     uint8 // index in stats.Kinds
	isStream bool
}

// seriesGroup holds the series of a total, of an upstream, or of a virtual server and its locations.
type seriesGroup struct {
	indexedSeries
	locations []indexedSeries // sorted by label
}

// indexedSeries is a series with what the generation's configuration says about it.
type indexedSeries struct {
	series  *stats.Series
	isRoute bool // see Balancer.Route
	Route
}

func seriesGroupKeyOf(k stats.Key) seriesGroupKey {
	if k.Kind == stats.Location {
		k.Kind = stats.Server
	}
	return seriesGroupKey{name: k.Name, kind: uint8(slices.Index(stats.Kinds[:], k.Kind)), isStream: k.Protocol == "stream"}
}

// compare has the order of stats.Key.Compare.
func (k seriesGroupKey) compare(o seriesGroupKey) int {
	switch {
	case k.kind != o.kind:
		return cmp.Compare(k.kind, o.kind)
	case k.isStream == o.isStream:
		return strings.Compare(k.name, o.name)
	case k.isStream:
		return 1
	}
	return -1
}

func (g *seriesGroup) searchLocation(label string) (index int, found bool) {
	return slices.BinarySearchFunc(g.locations, label, func(l indexedSeries, label string) int { return cmp.Compare(l.series.Location, label) })
}

// find returns the entry with key k, or nil. The pointer is valid until the next add.
func (x *seriesIndex) find(k stats.Key) *indexedSeries {
	g := x.groups[seriesGroupKeyOf(k)]
	if g == nil {
		return nil
	}
	if k.Kind != stats.Location {
		return &g.indexedSeries
	}
	if i, found := g.searchLocation(k.Location); found {
		return &g.locations[i]
	}
	return nil
}

// add adds a series whose key is not in x. A location must follow its virtual server.
func (x *seriesIndex) add(s *stats.Series) {
	key := seriesGroupKeyOf(s.Key)
	if s.Kind == stats.Location {
		g := x.groups[key]
		i, _ := g.searchLocation(s.Location)
		g.locations = slices.Insert(g.locations, i, indexedSeries{series: s})
		return
	}
	if x.groups == nil {
		x.groups = map[seriesGroupKey]*seriesGroup{}
	}
	x.groups[key] = &seriesGroup{indexedSeries: indexedSeries{series: s}}
}

// ofKind returns the series of one kind, sorted by key. The result is read-only.
func (x *seriesIndex) ofKind(kind stats.SeriesKind) []*stats.Series {
	if kind == stats.Total { // they are read often, and need no sorting
		return []*stats.Series{x.find(totalKey("http")).series, x.find(totalKey("stream")).series}
	}
	x.sortOnce.Do(func() {
		x.sorted = map[stats.SeriesKind][]*stats.Series{}
		for _, key := range slices.SortedFunc(maps.Keys(x.groups), seriesGroupKey.compare) {
			g := x.groups[key]
			x.sorted[g.series.Kind] = append(x.sorted[g.series.Kind], g.series)
			for _, l := range g.locations {
				x.sorted[stats.Location] = append(x.sorted[stats.Location], l.series)
			}
		}
	})
	return x.sorted[kind]
}

// all returns all series, sorted by key.
func (x *seriesIndex) all() (list []*stats.Series) {
	for _, kind := range stats.Kinds {
		list = append(list, x.ofKind(kind)...)
	}
	return list
}
