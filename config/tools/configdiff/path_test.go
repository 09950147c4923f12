package configdiff

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/regexsample"
)

// TestSearchFindsMovedPaths edits random locations. The search must know each pair of different locations to which a short path leads.
func TestSearchFindsMovedPaths(t *testing.T) {
	t.Parallel()
	locations := []string{
		`/ {}`, `/a {}`, `/a/ {}`, `^~ /b/ {}`, `= /a/b {}`, `/a/b/ { location ~ c$ {} }`, `/c/ { location ~* \.A$ {} location /c/a {} }`,
		`~ \.a$ {}`, `~ \.(a|b)$ {}`, `~* \.B$ {}`, `~ /\. {}`, `~ ^/a/.*c {}`, `~ ^/[ab]/[bc]$ {}`, `~ b { location ~ c {} }`, `~ /$ {}`,
	}
	paths := []string{"/"}
	for i := 0; len(paths[i]) < 6; i++ {
		for _, c := range "abc./" {
			paths = append(paths, paths[i]+string(c))
		}
	}
	isNormal, _ := matcherOf([]config.Regex{normalPath})
	paths = slices.DeleteFunc(paths, func(path string) bool { return !isNormal(path) })
	var seeds []uint64
	for seed := range uint64(40) {
		seeds = append(seeds, seed)
	}
	for _, seed := range append(seeds, 275, 399, 548, 635) { // those have found faults
		random := rand.New(rand.NewPCG(seed, 0))
		list := slices.Clone(locations)
		treeOf := func() *tree {
			return newTree(load(t, "http { server { location "+strings.Join(list[:6], " location ")+" } }").Config.HTTP.Servers[0])
		}
		random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		before := treeOf()
		i := random.IntN(6)
		j := random.IntN(len(list))
		list[i], list[j] = list[j], list[i]
		after := treeOf()
		c := &comparison{ctx: t.Context(), searcher: &regexsample.Searcher{}, routes: map[[2]string]*routes{}}
		found, err := c.findRoutes(before, after)
		if err != nil || len(found.unsure) > 0 {
			t.Fatal(err, found)
		}
		routeBefore, _ := before.router()
		routeAfter, _ := after.router()
		for _, path := range paths {
			a := routeBefore(path)
			b := routeAfter(path)
			isKnown := slices.ContainsFunc(found.classes, func(c pathClass) bool { return c.before == a && c.after == b })
			if from, to := before.nodes[a.index], after.nodes[b.index]; from.key != to.key && !isKnown {
				t.Fatalf("%s moves from %q to %q in\n%s\n%s", path, from.title, to.title, before.shape, after.shape)
			}
		}
	}
}
