package lb

import (
	"iter"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/stats"
)

// statsSeries returns the request counters for k, such as those of one server or location. They survive reloads for as
// long as the configuration has that key.
func (c *compiler) statsSeries(k stats.Key, parent *stats.Series) *stats.Series {
	if known := c.g.series.find(k); known != nil {
		return known.series
	}
	s := c.b.findSeries(k)
	if s == nil {
		s = c.b.stats.NewSeries(k, parent)
	}
	c.g.series.add(s)
	return s
}

// findSeries returns a series of the active configuration, or nil.
func (b *Balancer) findSeries(k stats.Key) *stats.Series {
	if g := b.currentGen.Load(); g != nil {
		if known := g.series.find(k); known != nil {
			return known.series
		}
	}
	return nil
}

// totalKey returns the key of the series of all requests ("http") or all sessions ("stream").
func totalKey(protocol string) stats.Key { return stats.Key{Kind: stats.Total, Protocol: protocol} }

func (c *compiler) totalStatsSeries(protocol string) *stats.Series {
	return c.statsSeries(totalKey(protocol), nil)
}

func (c *compiler) upstreamSeries(key config.UpstreamKey) *stats.Series {
	protocol, name := key.Split()
	return c.statsSeries(stats.Key{Kind: stats.Upstream, Protocol: protocol, Name: name}, c.totalStatsSeries(protocol))
}

func (c *compiler) serverSeries(protocol string, conf *config.Server) *stats.Series {
	return c.statsSeries(ServerStatsKey(protocol, conf), c.totalStatsSeries(protocol))
}

// ServerStatsKey returns the key of a virtual server's series in Balancer.Stats. protocol is "http" or "stream".
func ServerStatsKey(protocol string, conf *config.Server) stats.Key {
	return stats.Key{Kind: stats.Server, Protocol: protocol, Name: serverLabel(conf)}
}

// serverLabel names a virtual server by its first name and port, or without a name by its first address. It does not
// depend on other servers, so that adding one renames none.
func serverLabel(conf *config.Server) string {
	name := ""
	if len(conf.Names) > 0 {
		name = primaryServerName(conf)
	}
	if len(conf.Listens) == 0 {
		return name
	}
	l := &conf.Listens[0]
	port := ":" + strconv.Itoa(int(max(l.Port, l.Addr.Port())))
	if l.UDP {
		port += "/udp"
	}
	switch addr := l.Addr.Addr(); {
	case l.Unix != "" && name == "":
		return "unix:" + l.Unix
	case l.Unix != "":
		return name + ":unix"
	case name != "" && name != "_":
		return name + port
	case l.Host != "":
		return l.Host + port
	case addr.Is6():
		return "[" + addr.String() + "]" + port
	case addr.IsValid() && !addr.IsUnspecified():
		return addr.String() + port
	}
	return "*" + port
}

// addLocationSeries creates the request counters (stats series) of an HTTP server and its locations, for later use by
// compileLocation.
func (c *compiler) addLocationSeries(conf *config.Server) {
	server := c.serverSeries("http", conf)
	series := func(label string) *stats.Series {
		return c.statsSeries(stats.Key{Kind: stats.Location, Protocol: "http", Name: server.Name, Location: label}, server)
	}
	c.locationStatsSeries = map[*config.Location]*stats.Series{nil: series(stats.NoLocation)}
	var add func(list []*config.Location, parent string)
	add = func(list []*config.Location, parent string) {
		for _, l := range list {
			label := l.Pattern
			switch l.Kind {
			case config.MatchExact, config.MatchPrefixSkipRegex:
				label = l.Kind.String() + " " + label
			case config.MatchRegex, config.MatchRegexNoCase: // include the parent's label, because the same regex may be nested in several locations
				label = parent + l.Kind.String() + " " + label
			}
			c.locationStatsSeries[l] = series(label)
			add(l.Locations, label+" ")
		}
	}
	add(conf.Locations, "")
}

// addTotalSeries adds both totals, even that of an absent block, so that a reload never resets them to zero.
func (c *compiler) addTotalSeries() {
	c.totalStatsSeries("http")
	c.totalStatsSeries("stream")
}

// StatsFilter selects series of the active configuration.
type StatsFilter struct {
	Kind       stats.SeriesKind // empty for all kinds
	ActiveOnly bool             // leave out the series that have had no traffic
	After      *stats.Key       // if not nil, leave out the series up to this key
}

// Stats yields the cumulative counts of the series that f selects, sorted by key.
func (b *Balancer) Stats(f StatsFilter) iter.Seq2[stats.Key, stats.Counts] {
	var list []*stats.Series
	switch g := b.currentGen.Load(); {
	case g == nil:
	case f.Kind == "":
		list = g.series.all()
	default:
		list = g.series.ofKind(f.Kind)
	}
	if f.After != nil {
		list = list[sort.Search(len(list), func(i int) bool { return list[i].Compare(*f.After) > 0 }):]
	}
	if f.ActiveOnly {
		list = b.stats.ActiveSeries(list)
	}
	return b.stats.ReadCounts(list)
}

// NumSeries returns the number of series of one kind in the active configuration.
func (b *Balancer) NumSeries(kind stats.SeriesKind) int {
	if g := b.currentGen.Load(); g != nil {
		return len(g.series.ofKind(kind))
	}
	return 0
}

// HasSeries reports whether the active configuration has a series.
func (b *Balancer) HasSeries(k stats.Key) bool { return b.findSeries(k) != nil }

// ChangedStats yields the cumulative counts of the series that have changed since the last call with reset, in no particular
// order. Only one reader may reset.
func (b *Balancer) ChangedStats(reset bool) iter.Seq2[stats.Key, stats.Counts] {
	isRemoved := func(s *stats.Series) bool { return b.findSeries(s.Key) != s }
	return b.stats.ReadCounts(slices.DeleteFunc(b.stats.ChangedSeries(reset), isRemoved))
}

// TopClientsAndPaths returns the clients and paths with the most requests or errors in the last stats.TopKWindow, unsorted.
func (b *Balancer) TopClientsAndPaths() []stats.TopRow { return b.stats.TopClientsAndPaths(time.Now()) }

// StatsUpdate carries statistics from one process of a node to another. The field names are part of the upgrade and
// replication formats (docs/internals/formats.md).
type StatsUpdate struct {
	Series []stats.Sample
	Top    []stats.ExportedTopEntry
	Traces []*Traced
	// TraceSamples holds the result of Balancer.TraceSamples.
	TraceSamples []*Traced `json:",omitempty"`
}

// IsEmpty reports whether u has nothing to import.
func (u *StatsUpdate) IsEmpty() bool {
	return len(u.Series)+len(u.Top)+len(u.Traces)+len(u.TraceSamples) == 0
}

// ExportStats returns statistics for the other process of a binary upgrade: all of them if all is set, and otherwise
// only those that it does not have yet.
func (b *Balancer) ExportStats(all bool) StatsUpdate {
	g := b.currentGen.Load()
	if g == nil {
		return StatsUpdate{}
	}
	traces, samples := b.traces.export(all)
	return StatsUpdate{
		Series:       b.stats.Export(g.series.all(), all),
		Top:          b.stats.ExportTop(time.Now(), all),
		Traces:       traces,
		TraceSamples: samples,
	}
}

// ImportStats adds statistics from the other process of a binary upgrade. shared means that the other process keeps its
// copy, in case of a rollback, so they are marked not to be exported back to it.
func (b *Balancer) ImportStats(u StatsUpdate, shared bool) {
	g := b.currentOrEmptyGeneration()
	for i := range u.Series {
		if s := b.findSeries(u.Series[i].Key); s != nil {
			s.Import(&u.Series[i].Counts, shared)
		}
	}
	b.stats.ImportTop(time.Now(), u.Top, shared)
	b.traces.addImported(maxTraces(g.conf), shared, slices.Concat(u.Traces, u.TraceSamples))
}
