package configdiff

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/regexsample"
	"github.com/weir-lb/weir/lb/route"
)

// node is a location in a tree.
type node struct {
	*config.Location
	title     string // with those of the enclosing locations
	key       string // equal for the same location in two trees
	parentKey string
	patterns  []config.Regex // what a path must match: those of the enclosing locations, and its own
	prefix    *string        // see literalPrefix
}

func (n *node) isRegex() bool {
	return n.Kind == config.MatchRegex || n.Kind == config.MatchRegexNoCase
}

// isIn reports whether n is outer, or nested in it.
func (n *node) isIn(outer *node) bool { return n == outer || strings.HasPrefix(n.key, outer.key+" ") }

// literalPrefix returns the start of all paths that match, in lower case.
func (n *node) literalPrefix() string {
	if n.prefix == nil {
		n.prefix = new("")
		for _, p := range n.patterns {
			if text := strings.ToLower(regexsample.LiteralPrefix(regexsample.Approximate(p))); len(text) > len(*n.prefix) {
				n.prefix = &text
			}
		}
	}
	return *n.prefix
}

// tree holds the locations of a server that a path can select. The first node is the server itself.
type tree struct {
	server *config.Server
	nodes  []*node
	shape  string // equal for the trees that route every path alike

	authRequests map[string]bool // see authorizesRequests
}

func newTree(s *config.Server) *tree {
	if finalReturn(s.Rewrite) == nil {
		return fullTree(s)
	}
	t := &tree{server: s, nodes: []*node{{Location: defaultLocation(s)}}} // no request gets to the locations
	t.nodes[0].Rewrite = s.Rewrite
	return t
}

// fullTree is like newTree, but ignores a "return" of the server.
func fullTree(s *config.Server) *tree {
	t := &tree{server: s, nodes: []*node{{Location: defaultLocation(s)}}}
	t.add(t.nodes[0], s.Locations)
	var shape strings.Builder
	for _, n := range t.nodes {
		shape.WriteString(n.key + flag(" proxy", n.Proxy != nil).text + "\n")
	}
	for _, r := range t.rewrites() {
		shape.WriteString(r.Pattern + "\n")
	}
	t.shape = shape.String()
	return t
}

func (t *tree) add(parent *node, list []*config.Location) {
	repeats := map[string]int{}
	for _, l := range list {
		if l.Kind == config.MatchNamed {
			continue
		}
		title := titleOf(l)
		n := &node{Location: l, parentKey: parent.key, title: title + flag(" in "+parent.title, parent.title != "").text}
		n.key = parent.key + " " + title + strings.Repeat("+", repeats[title])
		repeats[title]++
		pattern := config.Regex{Pattern: l.Pattern, NoCase: l.Kind == config.MatchRegexNoCase}
		if !n.isRegex() {
			pattern.Pattern = "^" + regexp.QuoteMeta(l.Pattern) + flag("$", l.Kind == config.MatchExact).text
		}
		n.patterns = append(slices.Clip(parent.patterns), pattern)
		t.nodes = append(t.nodes, n)
		t.add(n, l.Locations)
	}
}

func (t *tree) nodesByKey() map[string]*node {
	nodes := map[string]*node{}
	for _, n := range t.nodes {
		nodes[n.key] = n
	}
	return nodes
}

func titleOf(l *config.Location) string {
	if l.Kind == config.MatchPrefix || l.Kind == config.MatchNamed {
		return "location " + quote(l.Pattern)
	}
	return "location " + l.Kind.String() + " " + quote(l.Pattern)
}

// rewrites returns the expressions of the server's own rewrite directives, which take paths away from its locations.
func (t *tree) rewrites() (list []config.Regex) {
	for _, step := range t.server.Rewrite {
		if r, ok := step.(*config.Rewrite); ok {
			list = append(list, r.Regex)
		}
	}
	return list
}

// target is where a path leads in a tree.
type target struct {
	index     int  // in tree.nodes
	addsSlash bool // the client is redirected to the location's name
}

// router returns the function that routes a path, as a server does.
func (t *tree) router() (func(path string) target, error) {
	indexes := map[*config.Location]int{}
	for i, n := range t.nodes {
		indexes[n.Location] = i
	}
	locations := t.server.Locations
	if len(t.nodes) == 1 {
		locations = nil
	}
	table, err := route.CompileLocations(nil, locations, func(l *config.Location) int { return indexes[l] })
	return func(path string) target {
		match := table.Find([]byte(path), nil)
		return target{index: match.Value, addsSlash: match.SlashRedirect != nil}
	}, err
}

// pathClass stands for the paths that lead to the same two targets.
type pathClass struct {
	before, after target
	example       string
}

// routes says where the paths lead in two trees.
type routes struct {
	routeBefore, routeAfter func(string) target
	classes                 []pathClass
	// unsure lists the changed locations whose requests the search may have missed. A target is zero if only the other tree has it.
	unsure []pathClass
}

// maxSearchCost limits the search for the paths of one server to about a second.
const maxSearchCost = 2_000_000

// pathSearch finds the routes of two trees.
type pathSearch struct {
	routes
	ctx           context.Context
	searcher      *regexsample.Searcher
	before, after *tree
	filters       []func(path string) bool // what the examples must match
	isRewritten   func(path string) bool
	indexes       map[[2]target]int // in classes
	cost          int
}

func (c *comparison) findRoutes(before, after *tree) (*routes, error) {
	key := [2]string{before.shape, after.shape}
	if r := c.routes[key]; r != nil {
		return r, nil
	}
	s, err := c.newPathSearch(before, after)
	if err != nil {
		return nil, err
	}
	s.run()
	if err := c.ctx.Err(); err != nil {
		return nil, err
	}
	c.routes[key] = &s.routes
	return &s.routes, nil
}

func (c *comparison) newPathSearch(before, after *tree) (*pathSearch, error) {
	s := &pathSearch{ctx: c.ctx, searcher: c.searcher, before: before, after: after, indexes: map[[2]target]int{}}
	var err error
	s.routeBefore, err = before.router()
	if err != nil {
		return nil, err
	}
	s.routeAfter, err = after.router()
	if err != nil {
		return nil, err
	}
	s.isRewritten, err = matcherOf(slices.Concat(before.rewrites(), after.rewrites()))
	return s, err
}

// findPathTo starts a new search, for a path that leads to n in the new tree and matches the patterns. Without such a path, isSure says that
// there is none, and the classes say where the paths lead that match n.
func (s *pathSearch) findPathTo(n *node, patterns []config.Regex) (path string, isSure bool, err error) {
	s.classes = nil
	clear(s.indexes)
	s.filters = nil
	all := slices.Concat(n.patterns, patterns)
	for _, p := range all {
		matches, err := matcherOf([]config.Regex{p})
		if err != nil {
			return "", false, err
		}
		s.filters = append(s.filters, matches)
	}
	isSure = s.cost <= maxSearchCost && s.explore(&node{Location: n.Location, patterns: all}, nil)
	for _, class := range s.classes {
		taker := s.after.nodes[class.after.index]
		if taker == n {
			return class.example, true, nil
		}
		all = append(all, taker.patterns...)
	}
	return "", isSure && !slices.ContainsFunc(all, func(p config.Regex) bool { return regexsample.Approximate(p) == nil }), s.ctx.Err()
}

func (s *pathSearch) run() {
	all := slices.Clone(s.after.nodes)
	removed := changedNodes(s.before, s.after)
	added := changedNodes(s.after, s.before)
	for _, i := range removed {
		all = append(all, s.before.nodes[i])
	}
	s.try("/")
	for _, n := range all[1:] {
		if !n.isRegex() && n.Pattern != "/" {
			s.tryLiteral(n.Pattern)
		}
	}
	s.tryLiteral("/")
	for _, n := range all {
		if slices.ContainsFunc(n.patterns, func(p config.Regex) bool { return n.isRegex() || !strings.HasPrefix(p.Pattern, "^/") }) {
			s.explore(n, nil)
		}
	}
	s.cost = 0
	s.exploreUnreached(s.after, added, func(c pathClass) target { return c.after })
	s.exploreUnreached(s.before, removed, func(c pathClass) target { return c.before })
	for i, index := range added {
		if !s.exploreOverlaps(all, s.after.nodes[index], counterpart(s.after, added[:i+1], s.before, removed)) {
			s.unsure = append(s.unsure, pathClass{after: target{index: index}})
		}
	}
	for i, index := range removed {
		if !s.exploreOverlaps(all, s.before.nodes[index], counterpart(s.before, removed[:i+1], s.after, added)) {
			s.unsure = append(s.unsure, pathClass{before: target{index: index}})
		}
	}
}

// exploreUnreached searches on for the changed prefixes whose usual examples regular expressions have all taken.
func (s *pathSearch) exploreUnreached(t *tree, changed []int, targetOf func(pathClass) target) {
	isReached := map[target]bool{}
	for _, class := range s.classes {
		isReached[targetOf(class)] = true
	}
	for _, index := range changed {
		if n := t.nodes[index]; !n.isRegex() && !isReached[target{index: index}] && s.cost <= maxSearchCost {
			s.explore(n, nil)
		}
	}
}

// changedNodes returns the indexes of the nodes that the other tree lacks, and of the regular expressions that it has in another order.
func changedNodes(t, other *tree) (indexes []int) {
	keysOf := func(t *tree) map[string]bool {
		keys := map[string]bool{}
		for _, n := range t.nodes {
			keys[n.key] = true
		}
		return keys
	}
	own := keysOf(t)
	others := keysOf(other)
	otherPositions := map[string]int{} // among the regular expressions that both trees have in one block
	counts := map[string]int{}
	for _, n := range other.nodes {
		if n.isRegex() && own[n.key] {
			otherPositions[n.key] = counts[n.parentKey]
			counts[n.parentKey]++
		}
	}
	clear(counts)
	latest := map[string]int{} // the highest of otherPositions so far
	for i, n := range t.nodes {
		if !others[n.key] {
			indexes = append(indexes, i)
		} else if n.isRegex() {
			position := otherPositions[n.key]
			if position != counts[n.parentKey] || position < latest[n.parentKey] {
				indexes = append(indexes, i)
			}
			counts[n.parentKey]++
			latest[n.parentKey] = max(latest[n.parentKey], position)
		}
	}
	return indexes
}

// counterpart returns the regular expression that the last of the changed nodes has probably replaced, or nil.
func counterpart(t *tree, changed []int, other *tree, otherChanged []int) *node {
	regexes := func(t *tree, indexes []int) []int {
		return slices.DeleteFunc(slices.Clone(indexes), func(i int) bool { return !t.nodes[i].isRegex() })
	}
	if !t.nodes[changed[len(changed)-1]].isRegex() {
		return nil
	}
	position := len(regexes(t, changed)) - 1
	if candidates := regexes(other, otherChanged); position < len(candidates) {
		return other.nodes[candidates[position]]
	}
	return nil
}

// exploreOverlaps tries the paths that a changed location shares with each other one. It reports whether it can have missed none.
func (s *pathSearch) exploreOverlaps(all []*node, changed, replaced *node) (isSure bool) {
	isSure = true
	for _, n := range all {
		if !n.isRegex() && !changed.isRegex() { // tryLiteral has covered them
			continue
		}
		if prefix := n.literalPrefix(); !strings.HasPrefix(prefix, changed.literalPrefix()) && !strings.HasPrefix(changed.literalPrefix(), prefix) {
			continue
		}
		if s.cost > maxSearchCost || s.ctx.Err() != nil {
			return false
		}
		overlap := &node{Location: changed.Location, patterns: slices.Concat(n.patterns, changed.patterns)}
		isSure = s.explore(overlap, slices.DeleteFunc([]*node{replaced}, func(n *node) bool { return n == nil })) && isSure
	}
	if s.searcher.IsExact(changed.patterns[len(changed.patterns)-1]) {
		return isSure
	}
	// An approximation proves nothing, but it is enough to have found requests that have moved.
	return isSure && slices.ContainsFunc(s.classes, func(c pathClass) bool {
		a := s.before.nodes[c.before.index]
		b := s.after.nodes[c.after.index]
		return (a == changed || b == changed) && a.key != b.key && a != replaced && b != replaced
	})
}

// normalPath matches the paths that a request can have after normalization.
var normalPath = config.Regex{Pattern: `^(?:(?:/(?:[^/.][^/]*|\.[^/.][^/]*|\.\.[^/]+))+/?|/)$`}

// explore tries paths that match n, with and without each of the rivals. A location that takes such a path becomes a rival too, so that
// the next round finds the paths that it leaves. explore reports whether no limit has ended the search.
func (s *pathSearch) explore(n *node, rivals []*node) (isComplete bool) {
	required := append(slices.Clip(n.patterns), normalPath)
	for s.ctx.Err() == nil {
		var optional []config.Regex
		for _, r := range append(slices.Clip(rivals), n) {
			for _, p := range r.patterns {
				optional = append(optional, p, regexsample.LookaroundsAsText(p))
			}
		}
		result := s.searcher.Find(required, optional)
		s.cost += result.Cost
		numRivals := len(rivals)
		for _, path := range result.Samples {
			if i := strings.LastIndex(path, "/."); i >= 0 { // "/x.php" is a better example than "/.php"
				s.try(path[:i+1] + "x" + path[i+1:])
			}
			class := s.try(path)
			for _, taker := range []*node{s.before.nodes[class.before.index], s.after.nodes[class.after.index]} {
				if isNewRival(taker, required, optional) {
					rivals = append(rivals, taker)
					optional = append(optional, taker.patterns...)
				}
			}
		}
		if !result.IsComplete || len(rivals) == numRivals {
			return result.IsComplete
		}
	}
	return false
}

func isNewRival(n *node, required, optional []config.Regex) bool {
	return slices.ContainsFunc(n.patterns, func(p config.Regex) bool { return !slices.Contains(required, p) && !slices.Contains(optional, p) })
}

// tryLiteral tries the paths at and below a prefix.
func (s *pathSearch) tryLiteral(prefix string) {
	dir := strings.TrimSuffix(prefix, "/")
	for _, path := range []string{prefix, dir + "/x", dir + "/any-file", dir + "x", dir + "/", dir} {
		if strings.HasPrefix(path, "/") && !strings.Contains(path, "//") {
			s.try(path)
		}
	}
}

// try routes a path in both trees, and keeps it if it is the first good example of its class.
func (s *pathSearch) try(path string) pathClass {
	class := pathClass{before: s.routeBefore(path), after: s.routeAfter(path), example: path}
	if slices.ContainsFunc(s.filters, func(matches func(string) bool) bool { return !matches(path) }) {
		return class
	}
	key := [2]target{class.before, class.after}
	i, known := s.indexes[key]
	if !known {
		s.indexes[key] = len(s.classes)
		s.classes = append(s.classes, class)
	} else if s.isRewritten(s.classes[i].example) && !s.isRewritten(path) {
		s.classes[i] = class
	}
	return class
}
