package route

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// Locations selects the location for a path among those of one server, or those nested in one location.
type Locations[T any] struct {
	names     []string         // names of prefixes, contiguous for a fast binary search
	prefixes  []prefixEntry[T] // sorted by name
	redirects slashRedirects
	regexes   []regexLocation[T]
	named     map[string]T
}

// slashRedirects indexes the prefixes that have a trailing-slash redirect, by name without the slash.
type slashRedirects struct {
	index   map[string]int
	lengths uint64 // bit n is set if a name has length n (modulo 64)
}

func (s *slashRedirects) add(name string, i int) {
	if s.index == nil {
		s.index = map[string]int{}
	}
	s.index[name] = i
	s.lengths |= 1 << (len(name) % 64)
}

func (s *slashRedirects) find(path []byte) (int, bool) {
	if s.lengths&(1<<(len(path)%64)) == 0 {
		return 0, false
	}
	i, ok := s.index[string(path)]
	return i, ok
}

// prefixEntry holds the locations with one name: `= name`, `name`, or both.
type prefixEntry[T any] struct {
	name      string
	exact     *location[T]
	inclusive *location[T]
	parent    int    // index of the longest prefix location that is a proper prefix of name, or -1
	redirect  []byte // escaped name if there is a trailing-slash redirect, else nil
}

type location[T any] struct {
	value   T
	noRegex bool          // ^~
	nested  *Locations[T] // nil if there are no nested locations
}

type regexLocation[T any] struct {
	location[T]
	regex *variable.Regex
}

// LocationMatch is the result of a location lookup.
type LocationMatch[T any] struct {
	Value T
	Found bool // if false, no location matches and the server's settings apply
	// Redirect, if not nil, is the escaped path with a trailing slash. The client gets a 301 to it, with the query
	// preserved.
	Redirect []byte
}

// CompileLocations compiles a server's locations, including nested ones. value returns the payload of each. Regular
// expressions are compiled in order.
func CompileLocations[T any](t *variable.Table, list []*config.Location, value func(*config.Location) T) (*Locations[T], error) {
	l := &Locations[T]{}
	byName := map[string]*prefixEntry[T]{}
	for _, conf := range list {
		if err := l.add(t, byName, conf, value); err != nil {
			return nil, err
		}
	}
	for _, p := range byName {
		l.prefixes = append(l.prefixes, *p)
	}
	l.buildIndex()
	return l, nil
}

// add compiles one location and adds it to the table for its kind.
func (l *Locations[T]) add(t *variable.Table, byName map[string]*prefixEntry[T], conf *config.Location, value func(*config.Location) T) error {
	loc := location[T]{value: value(conf), noRegex: conf.Kind == config.MatchNoRegex}
	if len(conf.Locations) > 0 {
		nested, err := CompileLocations(t, conf.Locations, value)
		if err != nil {
			return err
		}
		loc.nested = nested
	}
	switch conf.Kind {
	case config.MatchNamed:
		if l.named == nil {
			l.named = map[string]T{}
		}
		if !addIfAbsent(l.named, conf.Pattern, loc.value) {
			return conf.Pos.Errorf("duplicate location %q", conf.Pattern)
		}
	case config.MatchRegex, config.MatchRegexNoCase:
		noCase := conf.Kind == config.MatchRegexNoCase
		re, err := variable.CompileRegex(t, config.Regex{Pattern: conf.Pattern, NoCase: noCase, Pos: conf.Pos})
		if err != nil {
			return err
		}
		l.regexes = append(l.regexes, regexLocation[T]{loc, re})
	case config.MatchPrefix, config.MatchNoRegex, config.MatchExact:
		return addPrefix(byName, conf, &loc)
	}
	return nil
}

func addIfAbsent[K comparable, T any](m map[K]T, key K, value T) bool {
	if _, ok := m[key]; ok {
		return false
	}
	m[key] = value
	return true
}

// addPrefix adds an exact or prefix location to byName.
func addPrefix[T any](byName map[string]*prefixEntry[T], conf *config.Location, loc *location[T]) error {
	p := byName[conf.Pattern]
	if p == nil {
		p = &prefixEntry[T]{name: conf.Pattern, parent: -1}
		byName[conf.Pattern] = p
	}
	slot := &p.inclusive
	if conf.Kind == config.MatchExact {
		slot = &p.exact
	}
	if *slot != nil {
		return conf.Pos.Errorf("duplicate location %q", conf.Pattern)
	}
	*slot = loc
	if conf.Proxy != nil && strings.HasSuffix(p.name, "/") {
		p.redirect = AppendEscapedPath(nil, []byte(p.name))
	}
	return nil
}

// buildIndex sorts the names and links each to its longest prefix.
func (l *Locations[T]) buildIndex() {
	slices.SortFunc(l.prefixes, func(a, b prefixEntry[T]) int { return cmp.Compare(a.name, b.name) })
	var packed strings.Builder // store the sorted names contiguously, for locality
	for i := range l.prefixes {
		packed.WriteString(l.prefixes[i].name)
	}
	rest := packed.String()
	for i := range l.prefixes {
		p := &l.prefixes[i]
		p.name, rest = rest[:len(p.name)], rest[len(p.name):]
		// Any prefix of this name is the previous name or one of its ancestors.
		for p.parent = i - 1; p.parent >= 0; p.parent = l.prefixes[p.parent].parent {
			if q := &l.prefixes[p.parent]; q.inclusive != nil && strings.HasPrefix(p.name, q.name) {
				break
			}
		}
		l.names = append(l.names, p.name)
		if p.redirect != nil {
			l.redirects.add(strings.TrimSuffix(p.name, "/"), i)
		}
	}
}

// Named returns a named location; name includes the @.
func (l *Locations[T]) Named(name []byte) (value T, found bool) {
	value, found = l.named[string(name)]
	return value, found
}

// matchResult is the result of one level of nginx's location search.
type matchResult uint8

const (
	noMatch     matchResult = iota
	prefixMatch             // a regular expression may still override it
	finalMatch
)

// Find returns the location for a decoded and normalized path. A matching regular expression sets the captures of s.
// Only captures allocate.
func (l *Locations[T]) Find(path []byte, s variable.Source) LocationMatch[T] {
	var match LocationMatch[T]
	l.find(path, s, &match)
	return match
}

// find implements nginx's algorithm. An exact match ends the search. Otherwise it records the longest prefix, searches
// that location's nested locations, and then tries this level's regular expressions unless the prefix has ^~.
func (l *Locations[T]) find(path []byte, s variable.Source, match *LocationMatch[T]) matchResult {
	result, loc := l.findPrefix(path, match)
	if result == finalMatch {
		return finalMatch
	}
	noRegex := false
	if loc != nil {
		noRegex = loc.noRegex
		if loc.nested != nil && loc.nested.find(path, s, match) == finalMatch {
			return finalMatch
		}
	}
	if noRegex {
		return result
	}
	for i := range l.regexes {
		if re := &l.regexes[i]; re.regex.Match(s, path) {
			match.Value, match.Found = re.value, true
			if re.nested != nil {
				re.nested.find(path, s, match)
			}
			return finalMatch
		}
	}
	return result
}

// findPrefix looks for an exact match, a trailing-slash redirect or the longest prefix. It returns the location only
// for a prefix match.
func (l *Locations[T]) findPrefix(path []byte, match *LocationMatch[T]) (matchResult, *location[T]) {
	i := l.search(path)
	if i >= 0 && l.names[i] == string(path) {
		p := &l.prefixes[i]
		if p.exact != nil {
			match.Value, match.Found = p.exact.value, true
			return finalMatch, nil
		}
		match.Value, match.Found = p.inclusive.value, true
		return prefixMatch, p.inclusive
	}
	if j, ok := l.redirects.find(path); ok {
		match.setSlashRedirect(&l.prefixes[j])
		return finalMatch, nil
	}
	for ; i >= 0; i = l.prefixes[i].parent {
		if p := &l.prefixes[i]; p.inclusive != nil && hasPrefix(path, p.name) {
			match.Value, match.Found = p.inclusive.value, true
			return prefixMatch, p.inclusive
		}
	}
	return noMatch, nil
}

func hasPrefix(path []byte, name string) bool {
	return len(path) >= len(name) && string(path[:len(name)]) == name
}

// setSlashRedirect makes the match a redirect to p's name, which ends in a slash.
func (match *LocationMatch[T]) setSlashRedirect(p *prefixEntry[T]) {
	loc := p.exact
	if loc == nil {
		loc = p.inclusive
	}
	match.Value, match.Found, match.Redirect = loc.value, true, p.redirect
}

// search returns the index of the greatest name <= path, or -1. Any prefix of path is that name or one of its
// ancestors.
func (l *Locations[T]) search(path []byte) int {
	low, high := 0, len(l.names)
	for low < high {
		mid := int(uint(low+high) >> 1)
		if l.names[mid] <= string(path) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}
