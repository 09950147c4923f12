package config

import (
	"math"
	"strconv"
	"strings"
	"unicode"

	"github.com/weir-lb/weir/internal/ascii"
)

// Map is a map or num_map block.
type Map struct {
	Pos       Pos
	Name      string // variable, without $
	Source    Text
	Default   Text
	Hostnames bool
	Volatile  bool
	Entries   []MapEntry // in source order, excluding default
	Numeric   bool       // num_map: the keys are numbers
}

// MapEntry is one line of a map block.
type MapEntry struct {
	Pos   Pos
	Key   string // lower case for plain keys, which match case-insensitively
	Regex *Regex // nil for a plain key
	Value Text

	Low, High uint64 // num_map only: the range that the entry matches
}

func mapDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "map", allowedContexts: InHTTP, allowedArgs: args2 | argsBlock, repeatable: true, apply: setMap},
		{name: "num_map", allowedContexts: InHTTP, allowedArgs: args2 | argsBlock, repeatable: true, apply: setMap},
	}
}

// setMap parses a map or num_map block.
func setMap(s *blockScope, d *Directive) error {
	name, err := parseVariableName(d, d.Args[1])
	if err != nil {
		return err
	}
	m := &Map{Pos: d.Pos, Name: name, Source: d.argText(0), Numeric: d.Name == "num_map"}
	c := s.childScope(d, s.blockType)
	for _, line := range d.Block {
		if err := m.parseLine(c, line); err != nil {
			return err
		}
	}
	s.httpBlock.Maps = append(s.httpBlock.Maps, m)
	return nil
}

func (m *Map) parseLine(s *blockScope, d *Directive) error {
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
	e := MapEntry{Pos: d.Pos, Value: d.argText(0)}
	switch {
	case d.Name == "default":
		if !m.Default.IsZero() {
			return d.Pos.Errorf("duplicate default map parameter")
		}
		m.Default = e.Value
		return nil
	case m.Numeric:
		var ok bool
		e.Low, e.High, ok = parseNumberRange(d.Name)
		if !ok {
			return d.Pos.Errorf(`invalid number or range "%s"`, d.Name)
		}
		if !s.markDirectiveSeen(d.Name) {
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
		if !s.markDirectiveSeen(e.Key) {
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
		from = "0"
		to = maxVal
		isRange = true
	} else if minVal, ok := strings.CutPrefix(s, ">="); ok {
		from = minVal
		to = strconv.Itoa(math.MaxInt)
		isRange = true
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

// lintMap warns about a map key that is only white space, usually a typo for the empty key. In the common WebSocket
// map, that makes ordinary requests carry "Connection: upgrade".
func (b *builder) lintMap(m *Map) {
	for _, e := range m.Entries {
		if e.Regex == nil && e.Key != "" && strings.TrimFunc(e.Key, unicode.IsSpace) == "" {
			b.warn(e.Pos, `a key in the "map" for $`+m.Name+" is only whitespace, so it does not match an empty value",
				"use '' to match a missing header")
		}
	}
}
