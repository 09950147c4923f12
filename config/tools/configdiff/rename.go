package configdiff

import (
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// A variable of "set" counts as renamed in the whole block, in a server or in a location, if nothing outside of that can read it.
// Both names then get the same id. A use that the edit has missed keeps the id of its name, and so appears as a change.

// builtinVariable matches the variables that have a meaning without being read or set.
var builtinVariable = regexp.MustCompile(`^(args|limit_rate|uid_reset|proxy_host|proxy_port|(arg|cookie|http|sent_http|upstream_http)_.*)$`)

// assignments returns the set and auth_request_set directives of the blocks.
func assignments(blocks []*config.Location) (list []*config.Set) {
	for _, l := range blocks {
		for _, step := range l.Rewrite {
			if set, ok := step.(*config.Set); ok {
				list = append(list, set)
			}
		}
		for i := range l.AuthRequestSet {
			list = append(list, &l.AuthRequestSet[i])
		}
	}
	return list
}

// blocksOf returns the servers as locations, and the blocks in them.
func blocksOf(servers ...*config.Server) (list []*config.Location) {
	for _, server := range servers {
		l := *defaultLocation(server)
		l.Rewrite = server.Rewrite
		list = appendBlocks(list, &l, server.Locations, server.Rewrite)
	}
	return list
}

// ownBlocks returns a location with its "if" and "limit_except" blocks.
func ownBlocks(l *config.Location) []*config.Location { return appendBlocks(nil, l, nil, l.Rewrite) }

// firstOfEach returns the first assignment to each variable that only list has, and that may have been renamed.
func (s *side) firstOfEach(list, other []*config.Set) (first []*config.Set) {
	seen := map[string]bool{}
	for _, set := range other {
		seen[ascii.ToLower(set.Name)] = true
	}
	for _, set := range list {
		n := ascii.ToLower(set.Name)
		if !seen[n] && s.variableIDs[n] == "" && !builtinVariable.MatchString(n) && !s.captureNames()[n] {
			first = append(first, set)
		}
		seen[n] = true
	}
	return first
}

// pairVariables gives the same id to the variables that only one side sets, if their first values are alike and isLocal accepts them.
// It returns the function that ends this.
func (c *comparison) pairVariables(before, after []*config.Location, isLocal func(s *side, name string) bool) (restore func()) {
	oldSets := assignments(before)
	newSets := assignments(after)
	valueOf := func(set *config.Set) string { return config.VariableReference.ReplaceAllString(set.Value.Value, "$") }
	oldNames := map[string][]string{}
	for _, set := range c.before.firstOfEach(oldSets, newSets) {
		oldNames[valueOf(set)] = append(oldNames[valueOf(set)], ascii.ToLower(set.Name))
	}
	pairs := map[string]string{}
	for _, set := range c.after.firstOfEach(newSets, oldSets) {
		names := oldNames[valueOf(set)]
		if len(names) > 0 && isLocal(c.before, names[0]) && isLocal(c.after, ascii.ToLower(set.Name)) {
			pairs[names[0]] = ascii.ToLower(set.Name)
			oldNames[valueOf(set)] = names[1:]
		}
	}
	if len(pairs) == 0 {
		return func() {}
	}
	for oldName, newName := range pairs {
		c.before.variableIDs[oldName] = "<set " + oldName + ">"
		c.after.variableIDs[newName] = "<set " + oldName + ">"
	}
	structs := c.structs
	lists := c.lists
	c.clearCaches()
	return func() {
		for oldName, newName := range pairs {
			delete(c.before.variableIDs, oldName)
			delete(c.after.variableIDs, newName)
		}
		c.structs = structs
		c.lists = lists
	}
}

// isLocalToServer reports whether no map, log format or other definition reads a variable.
func (s *side) isLocalToServer(variable string) bool {
	if s.readByDefinitions == nil {
		scratch := newSide(s.block, s.block, s.dirs, nil) // s must define only what settings refer to
		var all value
		for n := range s.declarations {
			all.refs = append(all.refs, scratch.define(n))
		}
		s.readByDefinitions = wordSet(scratch.expand(all))
	}
	return !s.readByDefinitions["$"+variable]
}

// isLocalToLocations reports whether every location of a server that reads a variable has first set it.
func (s *side) isLocalToLocations(server *config.Server, variable string) bool {
	return s.isLocalToServer(variable) && !slices.ContainsFunc(blocksOf(server), func(l *config.Location) bool {
		isInner := l.Kind == config.MatchIfBlock || l.Kind == config.MatchLimitExcept
		uses := func(block *config.Location) bool { return s.usesVariable(block, variable+" ") }
		return !isInner && !s.setsFirst(l, variable) && slices.ContainsFunc(ownBlocks(l), uses)
	})
}

func (s *side) setsFirst(l *config.Location, variable string) bool {
	reads := func(v value) bool { return strings.Contains(s.expand(v), "$"+variable+" ") }
	for _, step := range l.Rewrite {
		if set, ok := step.(*config.Set); ok && ascii.EqualFold(set.Name, variable) {
			return !reads(s.text(set.Value))
		}
		if v, _ := s.step(step); reads(v) || maySkipSteps(step) {
			return false
		}
	}
	return false
}

// captureNamesIn returns the names of the groups of all regular expressions. Those are variables too.
func captureNamesIn(cfg *config.Config) map[string]bool {
	names := map[string]bool{}
	for _, f := range cfg.Files {
		for _, m := range groupName.FindAllSubmatch(f.Text, -1) {
			names[ascii.ToLower(string(m[1]))] = true
		}
	}
	return names
}

// compareLocations is that of comparison, with the variables that were renamed in just this location.
func (s *serverComparison) compareLocations(a, b *config.Location) []Change {
	if len(a.Rewrite) > 0 && len(b.Rewrite) > 0 {
		servers := map[*side]*config.Server{s.before: s.serverPair.before, s.after: s.serverPair.after}
		restore := s.pairVariables(ownBlocks(a), ownBlocks(b), func(in *side, name string) bool { return in.isLocalToLocations(servers[in], name) })
		defer restore()
	}
	return s.comparison.compareLocations(a, b)
}
