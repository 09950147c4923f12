package config

import (
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// parseVariableName returns the name in "$name".
func parseVariableName(d *Directive, arg string) (string, error) {
	name, ok := strings.CutPrefix(arg, "$")
	if !ok || !isWord(name) {
		return "", d.Pos.Errorf(`invalid variable name "%s"`, arg)
	}
	return name, nil
}

// setMap parses a map or num_map block.
func setMap(s *scope, d *Directive) error {
	name, err := parseVariableName(d, d.Args[1])
	if err != nil {
		return err
	}
	m := &Map{Pos: d.Pos, Name: name, Source: d.text(0), Numeric: d.Name == "num_map"}
	c := s.child(d, s.context)
	for _, line := range d.Block {
		if err := m.parseLine(c, line); err != nil {
			return err
		}
	}
	s.http.Maps = append(s.http.Maps, m)
	return nil
}

func (m *Map) parseLine(s *scope, d *Directive) error {
	if d.Open {
		return d.Pos.Errorf(`unexpected "{"`)
	}
	if len(d.Args) == 0 {
		switch d.Name {
		case "hostnames":
			if !m.Numeric {
				m.Hostnames = true
				return nil
			}
		case "volatile":
			m.Volatile = true
			return nil
		}
	}
	if len(d.Args) != 1 {
		return d.Pos.Errorf("invalid number of the map parameters")
	}
	e := MapEntry{Pos: d.Pos, Value: d.text(0)}
	switch {
	case d.Name == "default":
		if !m.Default.IsZero() {
			return d.Pos.Errorf("duplicate default map parameter")
		}
		m.Default = e.Value
		return nil
	case m.Numeric:
		var ok bool
		if e.Low, e.High, ok = parseNumberRange(d.Name); !ok {
			return d.Pos.Errorf(`invalid number or range "%s"`, d.Name)
		}
		if !s.firstUse(d.Name) {
			return d.Pos.Errorf(`conflicting parameter "%s"`, d.Name)
		}
	case strings.HasPrefix(d.Name, "~"):
		pattern, noCase := strings.CutPrefix(d.Name[1:], "*")
		e.Regex = &Regex{Pattern: pattern, NoCase: noCase, Pos: d.Pos}
	default:
		e.Key = ascii.ToLower(strings.TrimPrefix(d.Name, `\`))
		if m.Hostnames && strings.Contains(e.Key, "*") && !isWildcard(e.Key) {
			return d.Pos.Errorf(`invalid hostname or wildcard "%s"`, e.Key)
		}
		if !s.firstUse(e.Key) {
			return d.Pos.Errorf(`conflicting parameter "%s"`, e.Key)
		}
	}
	m.Entries = append(m.Entries, e)
	return nil
}

// parseNumberRange parses a number or a range: "8080-8090", "<=1023" or ">=1024".
func parseNumberRange(s string) (low, high uint64, ok bool) {
	from, to, isRange := strings.Cut(s, "-")
	if maxVal, ok := strings.CutPrefix(s, "<="); ok {
		from, to, isRange = "0", maxVal, true
	} else if minVal, ok := strings.CutPrefix(s, ">="); ok {
		from, to, isRange = minVal, strconv.Itoa(math.MaxInt), true
	}
	if !isRange {
		to = from
	}
	a, ok1 := parseNumber(from)
	b, ok2 := parseNumber(to)
	return uint64(a), uint64(b), ok1 && ok2 && a <= b
}

func isWildcard(name string) bool {
	n := parseServerName(name, "")
	return n.valid() && n.Kind != NameExact
}

// setSplitClients parses a split_clients block.
func setSplitClients(s *scope, d *Directive) error {
	name, err := parseVariableName(d, d.Args[1])
	if err != nil {
		return err
	}
	c := &SplitClients{Pos: d.Pos, Name: name, Source: d.text(0)}
	sum := 0
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		if len(line.Args) != 1 {
			return line.Pos.Errorf("invalid number of the split_clients parameters")
		}
		p := SplitPart{Pos: line.Pos, Value: line.text(0)}
		if line.Name != "*" {
			var ok bool
			if p.Percent, ok = parsePercent(line.Name); !ok || p.Percent == 0 {
				return line.Pos.Errorf(`invalid percent value "%s"`, line.Name)
			}
		}
		if sum += p.Percent; sum > 100*100 {
			return d.End.Errorf("percent total is greater than 100%%")
		}
		c.Parts = append(c.Parts, p)
	}
	s.http.SplitClients = append(s.http.SplitClients, c)
	return nil
}

// parsePercent parses "N%", with up to two decimals, into hundredths of a percent.
func parsePercent(s string) (int, bool) {
	s, ok := strings.CutSuffix(s, "%")
	n, isNumber := parseFixedPoint(s, 2)
	return n, ok && isNumber
}

// parseFixedPoint parses a number with at most three integer digits and the given number of decimals, and returns it
// scaled by 10^decimals.
func parseFixedPoint(s string, decimals int) (int, bool) {
	whole, fraction, _ := strings.Cut(s, ".")
	if len(fraction) > decimals || len(whole) > 3 {
		return 0, false
	}
	return parseNumber(whole + (fraction + "000")[:decimals])
}

// setGeo parses a geo block.
func setGeo(s *scope, d *Directive) error {
	g := &Geo{Pos: d.Pos}
	if len(d.Args) == 2 {
		if _, err := parseVariableName(d, d.Args[0]); err != nil {
			return err
		}
		g.Source = d.text(0)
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
	s.http.Geos = append(s.http.Geos, g)
	return nil
}

// geoBlock is the parsing state of a geo block.
type geoBlock struct {
	*Geo
	index map[geoKey]int // positions in Entries; nil after a deletion
}

// geoKey is the network or range of an entry.
type geoKey struct {
	prefix    netip.Prefix
	low, high netip.Addr
}

func (e *GeoEntry) key() geoKey { return geoKey{e.Prefix, e.Low, e.High} }

func (g *geoBlock) parseLine(s *scope, d *Directive) error {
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
		return g.remove(s, d)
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
func (g *Geo) parseEntry(s *scope, d *Directive, text string) (GeoEntry, error) {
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

// find returns the index of the entry with the same network or range as e.
func (g *geoBlock) find(e *GeoEntry) (i int, found bool) {
	if g.index == nil {
		g.index = make(map[geoKey]int, len(g.Entries))
		for i := range g.Entries {
			g.index[g.Entries[i].key()] = i
		}
	}
	i, found = g.index[e.key()]
	return i, found
}

// addEntry adds e, or replaces the value of a duplicate entry. key is e's source text.
func (g *geoBlock) addEntry(s *scope, e GeoEntry, key string) {
	i, found := g.find(&e)
	if !found {
		g.index[e.key()] = len(g.Entries)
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

func (g *geoBlock) remove(s *scope, d *Directive) error {
	e, err := g.parseEntry(s, d, d.Args[0])
	if err != nil {
		return err
	}
	what := "network"
	if g.Ranges {
		what = "address range"
		if g.removeRange(e.Low, e.High) {
			return nil
		}
	} else if i, found := g.find(&e); found {
		g.Entries, g.index = slices.Delete(g.Entries, i, i+1), nil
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
	g.Entries, g.index = remaining, nil
	return found
}
