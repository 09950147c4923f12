package configlint

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/regexsample"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/route"
)

// Each protected prefix may have to be compared with each regular expression. These limits on the steps keep the time linear.
const baseOverrideSteps, overrideStepsPerBlock = 2_000_000, 500

// overrideSearch looks for requests that a regular expression location takes away from a protected prefix location.
type overrideSearch struct {
	*linter
	patterns  map[config.Regex]*pattern
	indexes   map[*block]*locationIndex
	stepsLeft int
}

// locationIndex holds the locations directly inside a block. Unlike a route.LocationTable, it does not try every regular expression.
type locationIndex struct {
	literal *route.LocationTable[*config.Location]
	blocks  map[*config.Location]*block
	regexes map[string][]regexLocation // by literal prefix in lower case, each list in the order of the file
	open    map[string][]regexLocation // those of regexes that say nothing about access
	keys    []string                   // of open, sorted
}

type regexLocation struct {
	*block
	pattern *pattern
	order   int
}

func newOverrideSearch(l *linter) *overrideSearch {
	return &overrideSearch{
		linter:    l,
		patterns:  map[config.Regex]*pattern{},
		indexes:   map[*block]*locationIndex{},
		stepsLeft: baseOverrideSteps + overrideStepsPerBlock*len(l.blocks),
	}
}

// Overrides returns, for the protected prefix locations that have one, a path that an unprotected regular expression location takes.
func Overrides(cfg *config.Config) map[*config.Location]string {
	s := newOverrideSearch(&linter{blocks: listBlocks(cfg)})
	paths := map[*config.Location]string{}
	for _, b := range s.blocks {
		if !b.isPrefix() || b.protection() == "" {
			continue
		}
		if o := s.findOverride(b); o != nil {
			paths[b.Location] = o.example
		}
	}
	return paths
}

func checkRegexOverridesPrefix(l *linter) {
	s := newOverrideSearch(l)
	for _, b := range l.blocks {
		if !b.isPrefix() || b.protection() == "" || l.isSilenced(b.scope) {
			continue
		}
		if o := s.findOverride(b); o != nil {
			message := fmt.Sprintf("a request for %s bypasses %q, because %s (%s:%d) takes precedence over %s", o.example, b.protection(),
				o.regex.title(o.regex.Pattern), filepath.Base(o.regex.Pos.File), o.regex.Pos.Line, b.title(b.Pattern))
			l.report(b.scope, b.Pos, message, overrideFix(o.prefix))
		}
		if s.stepsLeft < 0 {
			l.report(b.scope, b.Pos, "this and the following locations were not checked, because there are too many regular expression locations",
				`give protected prefixes the "^~" modifier, or start the regular expressions with "^" and a literal path`)
			return
		}
	}
}

// protection returns the directive with which a prefix location adds a restriction, or "".
func (b *block) protection() string {
	refuses := b.returns != nil && slices.Contains([]int{401, 403, 404, 444}, b.returns.Code)
	deniesAll := b.addresses.deniesOthers && !b.addresses.allows && !b.fallsBackToAuthentication()
	switch {
	case b.Pattern == "/" && (refuses || deniesAll): // the other locations are the intended exceptions
		return ""
	case refuses:
		return fmt.Sprint("return ", b.returns.Code)
	case b.Internal && !b.parent.Internal:
		return "internal"
	case b.restriction() == "":
		return ""
	}
	return b.ownAccessCheck()
}

// isOpen reports whether a location serves content, and neither restricts access nor grants it explicitly.
func (b *block) isOpen() bool {
	inheritsDenial := b.addresses.deniesOthers && !b.addresses.allows && !b.SatisfyAny
	servesContent := b.returns == nil || b.returns.Code < 300
	isReachable := !b.Internal && !inheritsDenial
	checks := b.accessChecks()
	inherited := b.parent.accessChecks()
	if !b.addresses.allows && !b.addresses.deniesOthers { // blocking some addresses is neither
		checks[0] = inherited[0]
	}
	return servesContent && isReachable && checks == inherited
}

func (s *overrideSearch) indexOf(b *block) *locationIndex {
	if x := s.indexes[b]; x != nil {
		return x
	}
	x := &locationIndex{blocks: map[*config.Location]*block{}, regexes: map[string][]regexLocation{}, open: map[string][]regexLocation{}}
	s.indexes[b] = x
	var literal []*config.Location
	for i, l := range b.locations {
		if l.isPrefix() || l.Kind == config.MatchExact {
			flat := &config.Location{Kind: l.Kind, Pattern: l.Pattern}
			literal = append(literal, flat)
			x.blocks[flat] = l
		}
		if l.isRegex() {
			if s.patterns[l.regex()] == nil {
				s.patterns[l.regex()] = compilePattern(l.regex())
			}
			x.addRegex(regexLocation{block: l, pattern: s.patterns[l.regex()], order: i})
		}
	}
	slices.Sort(x.keys)
	// Only duplicates could fail, and package config rejects them.
	x.literal, _ = route.CompileLocations(nil, literal, func(l *config.Location) *config.Location { return l })
	return x
}

func (x *locationIndex) addRegex(r regexLocation) {
	if r.pattern == nil {
		return
	}
	key := ascii.ToLower(regexsample.LiteralPrefix(r.pattern.tree))
	x.regexes[key] = append(x.regexes[key], r)
	if !r.isOpen() {
		return
	}
	if x.open[key] == nil {
		x.keys = append(x.keys, key)
	}
	x.open[key] = append(x.open[key], r)
}

// candidates returns the lists of open locations that may match a path with the given prefix.
func (x *locationIndex) candidates(prefix string) (lists [][]regexLocation) {
	prefix = ascii.ToLower(prefix)
	for n := range len(prefix) {
		lists = append(lists, x.open[prefix[:n]])
	}
	first, _ := slices.BinarySearch(x.keys, prefix)
	for i := first; i < len(x.keys) && strings.HasPrefix(x.keys[i], prefix); i++ {
		lists = append(lists, x.open[x.keys[i]])
	}
	return lists
}

// override is a request that a regular expression location takes from a protected location.
type override struct {
	example string
	regex   *block
	prefix  *block // the protected location or one around it, next to regex
}

// findOverride returns the first override of a protected location, or nil.
func (s *overrideSearch) findOverride(protected *block) *override {
	for prefix := protected; prefix.isPrefix(); prefix = prefix.parent {
		if prefix.Kind == config.MatchPrefixSkipRegex {
			continue
		}
		for _, list := range s.indexOf(prefix.parent).candidates(protected.Pattern) {
			for _, r := range list {
				if s.stepsLeft < 0 {
					return nil
				}
				example := s.findExample(protected, r)
				if example == "" || s.isSilenced(r.scope) {
					continue
				}
				return &override{example: example, regex: r.block, prefix: prefix}
			}
		}
	}
	return nil
}

func overrideFix(prefix *block) string {
	if prefix.Pattern == "/" {
		return "repeat the restriction in that location, or move it to the server block"
	}
	return `write "location ^~ ` + word(prefix.Pattern) + `", and nest copies of the regular expression locations that it needs, such as for PHP`
}

// findExample returns a path that r takes away from the protected location, or "".
func (s *overrideSearch) findExample(protected *block, r regexLocation) string {
	starts := []string{path.Join(protected.Pattern, "x"), protected.Pattern}
	if path.Ext(protected.Pattern) != "" { // probably a file
		slices.Reverse(starts)
	}
	isRoot := protected.Pattern == "/"
	if isRoot {
		starts = []string{"/any-file"}
	}
	for _, start := range starts {
		example, cost := r.pattern.example(start)
		s.stepsLeft -= cost
		// A location for a certain path is an intended exception to "/". One for a type of file is not.
		isException := isRoot && strings.Count(path.Clean(example), "/") > 1
		if example == "" || isException || strings.Contains(example, "//") {
			continue
		}
		if prefix, regex := s.find(protected.serverBlock(), example); prefix == protected && regex == r.block {
			return example
		}
	}
	return ""
}

// find returns the innermost literal location for a path, and the regular expression location that takes precedence, if any.
func (s *overrideSearch) find(in *block, path string) (literal, regex *block) {
	if len(in.locations) == 0 {
		return in, nil
	}
	x := s.indexOf(in)
	literal = in
	if b := x.blocks[x.literal.Find([]byte(path), nil).Value]; b != nil {
		literal, regex = s.find(b, path)
		if regex != nil || b.Kind != config.MatchPrefix {
			return literal, regex
		}
	}
	firstOrder := len(in.locations)
	key := ascii.ToLower(path)
	for n := range len(key) + 1 {
		for _, r := range x.regexes[key[:n]] {
			if r.order > firstOrder {
				break
			}
			s.stepsLeft--
			if r.pattern.matches(path) {
				regex = r.block
				firstOrder = r.order
			}
		}
	}
	if regex != nil {
		if _, nested := s.find(regex, path); nested != nil && !nested.isOpen() {
			return literal, nested
		}
	}
	return literal, regex
}
