package route

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

// LocationTable selects the location for a path among those of one server, or those nested in one location.
type LocationTable[T any] struct {
	prefixNames    []string         // location name of each entry in prefixes, contiguous in memory for a fast binary search
	prefixes       []prefixEntry[T] // sorted by name
	slashRedirects slashRedirectIndex
	regexes        []regexLocation[T]
	namedLocations map[string]T
}

// slashRedirectIndex finds the prefix locations, such as /app/, for which a request without the trailing slash gets a
// redirect. It has no map, which would take 300 bytes for each server.
type slashRedirectIndex struct {
	entries          []slashRedirectEntry // sorted by path
	pathLengthBitmap uint64               // bit n is set if a path in entries has length n (modulo 64)
}

type slashRedirectEntry struct {
	path        string // the location's name without the slash
	prefixIndex int
}

// add adds an entry. Call sort after the last one.
func (s *slashRedirectIndex) add(path string, prefixIndex int) {
	s.entries = append(s.entries, slashRedirectEntry{path, prefixIndex})
	s.pathLengthBitmap |= 1 << (len(path) % 64)
}

func (s *slashRedirectIndex) sort() {
	slices.SortFunc(s.entries, func(a, b slashRedirectEntry) int { return cmp.Compare(a.path, b.path) })
}

func (s *slashRedirectIndex) find(path []byte) (prefixIndex int, ok bool) {
	if s.pathLengthBitmap&(1<<(len(path)%64)) == 0 {
		return 0, false
	}
	i := sort.Search(len(s.entries), func(i int) bool { return s.entries[i].path >= string(path) })
	if i == len(s.entries) || s.entries[i].path != string(path) {
		return 0, false
	}
	return s.entries[i].prefixIndex, true
}

// prefixEntry holds the locations with one name: `= name`, `name`, or both.
type prefixEntry[T any] struct {
	name              string
	exactLoc          *location[T]
	prefixLoc         *location[T]
	parentPrefixIndex int    // index of the longest prefix location that is a proper prefix of name, or -1
	slashRedirect     []byte // target of the redirect that adds a trailing slash (the escaped location name), or nil
}

type location[T any] struct {
	payload             T
	skipsRegexLocations bool              // the location has the ^~ modifier
	nested              *LocationTable[T] // nil if there are no nested locations
}

type regexLocation[T any] struct {
	location[T]
	regex *variable.Regex
}

// LocationMatch is the result of a location lookup.
type LocationMatch[T any] struct {
	Value T
	Found bool // if false, no location matches and the server's settings apply
	// SlashRedirect, if not nil, is the escaped path with a trailing slash. The client gets a 301 to it, with the query
	// preserved.
	SlashRedirect []byte
}

// CompileLocations compiles a server's locations, including nested ones. value returns the payload of each. Regular
// expressions are compiled in order.
func CompileLocations[T any](t *variable.Table, list []*config.Location, value func(*config.Location) T) (*LocationTable[T], error) {
	l := &LocationTable[T]{}
	byName := map[string]*prefixEntry[T]{}
	for _, conf := range list {
		if err := l.add(t, byName, conf, value); err != nil {
			return nil, err
		}
	}
	l.prefixes = make([]prefixEntry[T], 0, len(byName))
	for _, p := range byName {
		l.prefixes = append(l.prefixes, *p)
	}
	l.buildIndex()
	return l, nil
}

// add compiles one location and adds it to l as an exact, prefix, regular expression or named location.
func (l *LocationTable[T]) add(t *variable.Table, byName map[string]*prefixEntry[T], conf *config.Location, value func(*config.Location) T) error {
	loc := location[T]{payload: value(conf), skipsRegexLocations: conf.Kind == config.MatchPrefixSkipRegex}
	if len(conf.Locations) > 0 {
		nested, err := CompileLocations(t, conf.Locations, value)
		if err != nil {
			return err
		}
		loc.nested = nested
	}
	switch conf.Kind {
	case config.MatchNamed:
		if l.namedLocations == nil {
			l.namedLocations = map[string]T{}
		}
		if !addIfAbsent(l.namedLocations, conf.Pattern, loc.payload) {
			return conf.Pos.Errorf("duplicate location %q", conf.Pattern)
		}
	case config.MatchRegex, config.MatchRegexNoCase:
		noCase := conf.Kind == config.MatchRegexNoCase
		re, err := variable.CompileRegex(t, config.Regex{Pattern: conf.Pattern, NoCase: noCase, Pos: conf.Pos})
		if err != nil {
			return err
		}
		l.regexes = append(l.regexes, regexLocation[T]{loc, re})
	case config.MatchPrefix, config.MatchPrefixSkipRegex, config.MatchExact:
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

func addPrefix[T any](byName map[string]*prefixEntry[T], conf *config.Location, loc *location[T]) error {
	p := byName[conf.Pattern]
	if p == nil {
		p = &prefixEntry[T]{name: conf.Pattern, parentPrefixIndex: -1}
		byName[conf.Pattern] = p
	}
	slot := &p.prefixLoc
	if conf.Kind == config.MatchExact {
		slot = &p.exactLoc
	}
	if *slot != nil {
		return conf.Pos.Errorf("duplicate location %q", conf.Pattern)
	}
	*slot = loc
	if conf.Proxy != nil && strings.HasSuffix(p.name, "/") {
		p.slashRedirect = AppendEscapedPath(nil, []byte(p.name))
	}
	return nil
}

// buildIndex sorts the location names and links each to the longest prefix location that is a proper prefix of it.
func (l *LocationTable[T]) buildIndex() {
	slices.SortFunc(l.prefixes, func(a, b prefixEntry[T]) int { return cmp.Compare(a.name, b.name) })
	var packed strings.Builder // store the sorted names contiguously, for locality
	for i := range l.prefixes {
		packed.WriteString(l.prefixes[i].name)
	}
	rest := packed.String()
	l.prefixNames = make([]string, 0, len(l.prefixes))
	for i := range l.prefixes {
		p := &l.prefixes[i]
		p.name, rest = rest[:len(p.name)], rest[len(p.name):]
		// Find the longest prefix location that is a prefix of p.name. The names are sorted, so it is either the
		// previous entry or reachable from that entry through parentPrefixIndex.
		for p.parentPrefixIndex = i - 1; p.parentPrefixIndex >= 0; p.parentPrefixIndex = l.prefixes[p.parentPrefixIndex].parentPrefixIndex {
			if q := &l.prefixes[p.parentPrefixIndex]; q.prefixLoc != nil && strings.HasPrefix(p.name, q.name) {
				break
			}
		}
		l.prefixNames = append(l.prefixNames, p.name)
		if p.slashRedirect != nil {
			l.slashRedirects.add(strings.TrimSuffix(p.name, "/"), i)
		}
	}
	l.slashRedirects.sort()
}

// Named returns a named location; name includes the @.
func (l *LocationTable[T]) Named(name []byte) (value T, found bool) {
	value, found = l.namedLocations[string(name)]
	return value, found
}

// All returns all locations, including nested ones, in a fixed order.
func (l *LocationTable[T]) All() (list []T) {
	add := func(loc *location[T]) {
		if loc == nil {
			return
		}
		list = append(list, loc.payload)
		if loc.nested != nil {
			list = append(list, loc.nested.All()...)
		}
	}
	for i := range l.prefixes {
		add(l.prefixes[i].exactLoc)
		add(l.prefixes[i].prefixLoc)
	}
	for i := range l.regexes {
		add(&l.regexes[i].location)
	}
	for _, name := range slices.Sorted(maps.Keys(l.namedLocations)) {
		list = append(list, l.namedLocations[name])
	}
	return list
}

// locationMatchKind is the result of searching one nesting level of location blocks.
type locationMatchKind uint8

const (
	noMatch     locationMatchKind = iota
	prefixMatch                   // a matching regular expression may still override a prefix match
	finalMatch
)

// Find returns the location for a decoded and normalized path. A matching regular expression sets the captures of s.
// Find allocates only to store captures.
func (l *LocationTable[T]) Find(path []byte, s variable.Source) LocationMatch[T] {
	var match LocationMatch[T]
	l.find(path, s, &match)
	return match
}

// find implements nginx's algorithm. An exact match ends the search. Otherwise it records the longest prefix, searches
// that location's nested locations, and then tries this level's regular expressions unless the prefix has ^~.
func (l *LocationTable[T]) find(path []byte, s variable.Source, match *LocationMatch[T]) locationMatchKind {
	result, loc := l.findPrefix(path, match)
	if result == finalMatch {
		return finalMatch
	}
	if loc != nil && loc.nested != nil && loc.nested.find(path, s, match) == finalMatch {
		return finalMatch
	}
	if loc != nil && loc.skipsRegexLocations {
		return result
	}
	for i := range l.regexes {
		if re := &l.regexes[i]; re.regex.Match(s, path) {
			match.Value = re.payload
			match.Found = true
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
func (l *LocationTable[T]) findPrefix(path []byte, match *LocationMatch[T]) (locationMatchKind, *location[T]) {
	i := l.searchPrefixNames(path)
	if i >= 0 && l.prefixNames[i] == string(path) {
		p := &l.prefixes[i]
		if p.exactLoc != nil {
			match.Value = p.exactLoc.payload
			match.Found = true
			return finalMatch, nil
		}
		match.Value = p.prefixLoc.payload
		match.Found = true
		return prefixMatch, p.prefixLoc
	}
	if j, ok := l.slashRedirects.find(path); ok {
		match.setSlashRedirect(&l.prefixes[j])
		return finalMatch, nil
	}
	for ; i >= 0; i = l.prefixes[i].parentPrefixIndex {
		if p := &l.prefixes[i]; p.prefixLoc != nil && hasPrefix(path, p.name) {
			match.Value = p.prefixLoc.payload
			match.Found = true
			return prefixMatch, p.prefixLoc
		}
	}
	return noMatch, nil
}

func hasPrefix(path []byte, name string) bool {
	return len(path) >= len(name) && string(path[:len(name)]) == name
}

// setSlashRedirect makes the match a redirect to the name of location p, which adds the missing trailing slash (/app to
// /app/).
func (match *LocationMatch[T]) setSlashRedirect(p *prefixEntry[T]) {
	match.Value = cmp.Or(p.exactLoc, p.prefixLoc).payload
	match.Found = true
	match.SlashRedirect = p.slashRedirect
}

// searchPrefixNames returns the index of the greatest location name <= path, or -1. Every location that is a prefix of
// path is that name or a prefix of it.
func (l *LocationTable[T]) searchPrefixNames(path []byte) int {
	low, high := 0, len(l.prefixNames)
	for low < high {
		mid := int(uint(low+high) >> 1)
		if l.prefixNames[mid] <= string(path) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}
