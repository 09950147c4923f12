package repository

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// forbiddenDependencies lists what packages must not import, not even through others. A name that ends in "/..." includes all packages
// below it.
var forbiddenDependencies = []struct {
	packages, forbidden []string
	reason              string
}{
	{
		packages:  []string{"node/admin"},
		forbidden: []string{"lb/...", "consensus/...", "node/cluster", "node/poolsync", "node/statesync"},
		reason:    "every feature would compile it again",
	},
	{
		packages:  []string{"node/poolsync"},
		forbidden: []string{"node/cluster", "node/statesync", "node/failover/..."},
		reason:    "discovery declares what it needs of the node in its dependencies.go",
	},
	{
		packages:  []string{"node/cluster", "node/statesync/..."},
		forbidden: []string{"node/failover/..."},
		reason:    "failover owns its state, and reaches the cluster through interfaces",
	},
}

// importGraph holds the packages of the repository that each package imports, without those of its tests.
type importGraph map[string][]string

func (h repository) importGraph() importGraph {
	graph := importGraph{}
	for _, s := range h.files {
		if s.test {
			continue
		}
		imports := graph[s.dir]
		for _, path := range s.imports() {
			if dir, isOurs := strings.CutPrefix(path, module); isOurs && !slices.Contains(imports, dir) {
				imports = append(imports, dir)
			}
		}
		graph[s.dir] = imports
	}
	return graph
}

// pathTo returns the shortest chain of imports from a package to one that matches a pattern, or nil.
func (g importGraph) pathTo(from string, patterns []string) []string {
	isVisited := map[string]bool{}
	for paths := [][]string{{from}}; len(paths) > 0; paths = paths[1:] {
		for _, next := range g[paths[0][len(paths[0])-1]] {
			path := append(slices.Clone(paths[0]), next)
			if matchesPackage(patterns, next) {
				return path
			}
			if !isVisited[next] {
				isVisited[next] = true
				paths = append(paths, path)
			}
		}
	}
	return nil
}

func matchesPackage(patterns []string, dir string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		root, includesBelow := strings.CutSuffix(pattern, "/...")
		return dir == root || (includesBelow && strings.HasPrefix(dir, root+"/"))
	})
}

func TestForbiddenDependenciesAreAbsent(t *testing.T) {
	t.Parallel()
	graph := loadRepository(t).importGraph()
	for _, rule := range forbiddenDependencies {
		dirs := slices.DeleteFunc(slices.Sorted(maps.Keys(graph)), func(dir string) bool { return !matchesPackage(rule.packages, dir) })
		if len(dirs) < len(rule.packages) {
			t.Errorf("%v match only %v; has a package moved?", rule.packages, dirs)
		}
		for _, dir := range dirs {
			if path := graph.pathTo(dir, rule.forbidden); path != nil {
				t.Errorf("%s: %s", strings.Join(path, " imports "), rule.reason)
			}
		}
	}
}

func TestIndirectDependencyIsFound(t *testing.T) {
	t.Parallel()
	graph := importGraph{"a": {"b", "lbx"}, "b": {"a", "lb/stats"}}
	if got := strings.Join(graph.pathTo("a", []string{"lb/..."}), " "); got != "a b lb/stats" {
		t.Errorf("got the path %q", got)
	}
	if got := graph.pathTo("a", []string{"lb"}); got != nil {
		t.Errorf("got the path %q", got)
	}
}

func TestInternalHoldsOnlySharedPackages(t *testing.T) {
	t.Parallel()
	graph := loadRepository(t).importGraph()
	for dir := range graph {
		if !strings.HasPrefix(dir, "internal/") || isSupportPackage(dir) {
			continue
		}
		users := map[string]bool{}
		for user, imports := range graph {
			top, _, _ := strings.Cut(user, "/")
			if top != "internal" && !isSupportPackage(user) && slices.Contains(imports, dir) {
				users[top] = true
			}
		}
		if len(users) < 2 {
			t.Errorf("%s is used only by %v; move it there", dir, slices.Collect(maps.Keys(users)))
		}
	}
}
