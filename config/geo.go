package config

import (
	"net/netip"
	"slices"
	"strings"
)

// Geo is a geo block.
type Geo struct {
	Pos       Pos
	Name      string // variable, without $
	Source    Text   // variable with the address to look up; if unset, the client's address is used
	Default   string
	Ranges    bool
	Proxies   []netip.Prefix
	Recursive bool
	Volatile  bool
	Entries   []GeoEntry // entries left after "delete" lines; where ranges overlap, the later one wins
}

// GeoEntry is one line of a geo block: a network or an address range, and its value.
type GeoEntry struct {
	Pos    Pos
	Prefix netip.Prefix // set if the geo block does not use ranges
	Low    netip.Addr   // Low and High are set if the geo block uses ranges
	High   netip.Addr
	Value  string
}

func geoDirectives() []directiveSpec {
	return []directiveSpec{{name: "geo", allowedContexts: InHTTP, allowedArgs: args1 | args2 | argsBlock, repeatable: true, apply: setGeo}}
}

// setGeo parses a geo block.
func setGeo(s *blockScope, d *Directive) error {
	g := &Geo{Pos: d.Pos}
	if len(d.Args) == 2 {
		if _, err := parseVariableName(d, d.Args[0]); err != nil {
			return err
		}
		g.Source = d.argText(0)
	}
	name, err := parseVariableName(d, d.Args[len(d.Args)-1])
	if err != nil {
		return err
	}
	g.Name = name
	block := &geoBlock{Geo: g}
	for _, line := range d.Block {
		if err := block.parseLine(s, line); err != nil {
			return err
		}
	}
	g.Entries = slices.DeleteFunc(g.Entries, func(e GeoEntry) bool { return e == GeoEntry{} })
	s.httpBlock.Geos = append(s.httpBlock.Geos, g)
	return nil
}

// geoBlock is the parsing state of a geo block. Until its end, a deleted network remains in Entries as a zero entry.
type geoBlock struct {
	*Geo
	entryIndex    map[geoKey]int // index of each entry in Geo.Entries, except deleted ones; nil if it must be rebuilt
	rangesScanned int            // entries that "delete" lines have compared with their range
}

// geoKey is the network or range of an entry.
type geoKey struct {
	prefix    netip.Prefix
	low, high netip.Addr
}

func (e *GeoEntry) key() geoKey { return geoKey{e.Prefix, e.Low, e.High} }

func (g *geoBlock) parseLine(s *blockScope, d *Directive) error {
	switch {
	case d.Open:
		return d.Pos.Errorf(`unexpected "{"`)
	case len(d.Args) == 0 && d.Name == "ranges":
		if len(g.Entries) > 0 {
			return d.Pos.Errorf(`the "ranges" directive must be the first directive inside "geo" block`)
		}
		g.Ranges = true
		return nil
	case len(d.Args) == 0 && d.Name == "volatile":
		g.Volatile = true
		return nil
	case len(d.Args) == 0 && d.Name == "proxy_recursive":
		g.Recursive = true
		return nil
	case len(d.Args) != 1:
		return d.Pos.Errorf("invalid number of the geo parameters")
	case d.Name == "proxy":
		p, ok := s.parseNetwork(d, d.Args[0])
		if !ok {
			return d.Pos.Errorf(`invalid network "%s"`, d.Args[0])
		}
		g.Proxies = append(g.Proxies, p)
		return nil
	case d.Name == "default":
		if g.Default != "" {
			s.warn(d.Pos, `duplicate default geo value "`+d.Args[0]+`", old value: "`+g.Default+`"`, "")
		}
		g.Default = d.Args[0]
		return nil
	case d.Name == "delete":
		return g.deleteEntry(s, d)
	}
	e, err := g.parseEntry(s, d, d.Name)
	if err != nil {
		return err
	}
	e.Value = d.Args[0]
	g.addEntry(s, e, d.Name)
	return nil
}

// parseEntry parses a network, or a range if the block begins with "ranges".
func (g *Geo) parseEntry(s *blockScope, d *Directive, text string) (GeoEntry, error) {
	e := GeoEntry{Pos: d.Pos}
	if g.Ranges {
		low, high, _ := strings.Cut(text, "-")
		var err1, err2 error
		e.Low, err1 = netip.ParseAddr(low)
		e.High, err2 = netip.ParseAddr(high)
		if err1 != nil || err2 != nil || !e.Low.Is4() || !e.High.Is4() || e.High.Less(e.Low) {
			return e, d.Pos.Errorf(`invalid range "%s"`, text)
		}
		return e, nil
	}
	p, ok := s.parseNetwork(d, text)
	if !ok {
		return e, d.Pos.Errorf(`invalid network "%s"`, text)
	}
	e.Prefix = p
	return e, nil
}

// findEntry returns the index of the entry with the same network or range as e.
func (g *geoBlock) findEntry(e *GeoEntry) (i int, found bool) {
	if g.entryIndex == nil {
		g.entryIndex = make(map[geoKey]int, len(g.Entries))
		for i := range g.Entries {
			g.entryIndex[g.Entries[i].key()] = i
		}
	}
	i, found = g.entryIndex[e.key()]
	return i, found
}

// addEntry adds e, or replaces the value of a duplicate entry. key is e's source text.
func (g *geoBlock) addEntry(s *blockScope, e GeoEntry, key string) {
	i, found := g.findEntry(&e)
	if !found {
		g.entryIndex[e.key()] = len(g.Entries)
		g.Entries = append(g.Entries, e)
		return
	}
	old := &g.Entries[i]
	what := "network"
	if g.Ranges {
		what = "range"
	}
	s.warn(e.Pos, "duplicate "+what+` "`+key+`", value: "`+e.Value+`", old value: "`+old.Value+`"`, "")
	old.Value = e.Value
}

// maxRangesScanned limits the time that deleting ranges takes: the number of ranges times the number of "delete" lines.
const maxRangesScanned = 100_000_000

func (g *geoBlock) deleteEntry(s *blockScope, d *Directive) error {
	e, err := g.parseEntry(s, d, d.Args[0])
	if err != nil {
		return err
	}
	what := "network"
	if g.Ranges {
		what = "address range"
		g.rangesScanned += len(g.Entries)
		if g.rangesScanned > maxRangesScanned {
			return d.Pos.Errorf(`too many "delete" lines for a "geo" block with %d ranges`, len(g.Entries))
		}
		if g.removeRange(e.Low, e.High) {
			return nil
		}
	} else if i, found := g.findEntry(&e); found {
		g.Entries[i] = GeoEntry{}
		delete(g.entryIndex, e.key())
		return nil
	}
	s.warn(d.Pos, "no "+what+` "`+d.Args[0]+`" to delete`, "")
	return nil
}

// removeRange subtracts a range from all entries that overlap it and reports whether there were any.
func (g *geoBlock) removeRange(low, high netip.Addr) (found bool) {
	remaining := make([]GeoEntry, 0, len(g.Entries)+1)
	for _, e := range g.Entries {
		if e.High.Less(low) || high.Less(e.Low) {
			remaining = append(remaining, e)
			continue
		}
		found = true
		if e.Low.Less(low) {
			part := e
			part.High = low.Prev()
			remaining = append(remaining, part)
		}
		if high.Less(e.High) {
			e.Low = high.Next()
			remaining = append(remaining, e)
		}
	}
	g.Entries = remaining
	g.entryIndex = nil
	return found
}
