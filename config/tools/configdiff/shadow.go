package configdiff

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

// editedNodes returns the locations of after that are new, or have changes that they have not inherited.
func (s *serverComparison) editedNodes(before, after *tree) map[*node]bool {
	edited := map[*node]bool{}
	if title := serverTitle(after.server); title != serverTitle(before.server) && s.before.serverTitles[title] {
		return edited // only a host name has moved here
	}
	oldNodes := before.nodesByKey()
	newNodes := after.nodesByKey()
	for _, b := range after.nodes[1:] {
		a := oldNodes[b.key]
		if a == nil {
			edited[b] = true
			continue
		}
		changes := s.compareNodes(a, b)
		if len(changes) > 0 {
			inherited := s.compareNodes(oldNodes[a.parentKey], newNodes[b.parentKey])
			edited[b] = slices.ContainsFunc(changes, func(c Change) bool { return !slices.Contains(inherited, c) })
		}
	}
	return edited
}

// findUnreachable returns the reason for each of the candidates that gets no request.
func (s *serverComparison) findUnreachable(t *tree, candidates []*node) (map[*node]string, error) {
	reasons := map[*node]string{}
	if len(candidates) == 0 {
		return reasons, nil
	}
	search, err := s.newPathSearch(t, t)
	if err != nil {
		return nil, err
	}
	for _, n := range candidates {
		_, isSure, err := search.findPathTo(n, nil)
		if err != nil {
			return nil, err
		}
		var takers []string
		for _, class := range search.classes {
			taker := t.nodes[class.after.index]
			isSure = isSure && !taker.isIn(n)
			takers = append(takers, cmp.Or(taker.title, "the server"))
		}
		switch {
		case !isSure:
		case len(takers) == 1:
			reasons[n] = takers[0] + " takes its requests"
		case len(takers) > 1:
			reasons[n] = takers[0] + " and others take its requests"
		case !n.Internal && t.server.MergeSlashes:
			reasons[n] = noPathMatches
		}
	}
	return reasons, nil
}

// noPathMatches is the reason for a location that only a rewrite or a subrequest could select.
const noPathMatches = "no request path matches it"

// warnOfUnreachable warns of the edited locations that get no request, and returns them.
func (s *serverComparison) warnOfUnreachable(r *routes, edited map[*node]bool) (map[*node]string, error) {
	var oldReached, newReached []int
	for _, class := range r.classes {
		oldReached = append(oldReached, class.before.index)
		newReached = append(newReached, class.after.index)
	}
	var candidates, removed []*node
	for i, n := range s.newTree.nodes {
		if edited[n] && !slices.Contains(newReached, i) {
			candidates = append(candidates, n)
		}
	}
	newNodes := s.newTree.nodesByKey()
	for i, n := range s.oldTree.nodes {
		if newNodes[n.key] == nil && !slices.Contains(oldReached, i) {
			removed = append(removed, n)
		}
	}
	reasons, err := s.findUnreachable(s.newTree, candidates)
	for _, n := range candidates {
		isRenamed := slices.ContainsFunc(removed, func(old *node) bool { return len(s.compareLocations(old.Location, n.Location)) == 0 })
		if reasons[n] != "" && !isRenamed {
			s.warn(n, reasons[n])
		}
	}
	return reasons, err
}

// warnOfLocationsAfterReturn warns of the edited locations of a server that answers every request itself.
func (s *serverComparison) warnOfLocationsAfterReturn() {
	p := s.serverPair
	if len(p.after.Locations) == 0 || finalReturn(p.after.Rewrite) == nil {
		return
	}
	after := fullTree(p.after)
	edited := s.editedNodes(fullTree(p.before), after)
	for _, n := range after.nodes {
		if edited[n] {
			s.warn(n, `the server's "return" comes first`)
		}
	}
}

func (s *serverComparison) warn(n *node, reason string) {
	if !s.warned[n.Location] {
		s.warned[n.Location] = true
		s.ineffective = append(s.ineffective, Ineffective{Location: s.locate(n.title, n.Pos, ""), Reason: reason})
	}
}

// noteOverride returns a note if a regular expression takes the requests that an edited prefix location is probably meant for.
func (s *serverComparison) noteOverride(r *routes, n *node) []Change {
	if n.Kind != config.MatchPrefix || n.Pattern == "/" || !strings.HasPrefix(n.Pattern, "/") {
		return nil
	}
	path := n.Pattern
	taker := s.newTree.nodes[r.routeAfter(path).index]
	if !taker.isRegex() || taker.isIn(n) {
		if !checksAccess(n.Location) && !refusesAll(n.Location) {
			return nil
		}
		path = s.overrides()[n.Location]
		if path == "" {
			return nil
		}
		taker = s.newTree.nodes[r.routeAfter(path).index]
	}
	if len(s.withItself().compareLocations(n.Location, taker.Location)) == 0 {
		return nil
	}
	verb := " is served by "
	if s.oldTree.nodes[r.routeBefore(path).index].key == taker.key {
		verb = " is still served by "
	}
	return []Change{{Category: Routing, Setting: "not for all of its paths", Detail: path + verb + taker.title + ", which takes precedence"}}
}
