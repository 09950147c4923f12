package configdiff

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/configlint"
	"github.com/weir-lb/weir/config/tools/regexsample"
	"github.com/weir-lb/weir/lb/variable"
)

// Input is one of the two configurations.
type Input struct {
	Config *config.Config
	// Dirs are the directories against which its relative paths were resolved. Paths that differ only in those count as equal.
	Dirs []string
	// NewFiles holds the paths of the certificates, password files and the like whose contents differ from the other side's.
	NewFiles map[string]bool
}

// comparison holds the state for comparing two http blocks, or two stream blocks.
type comparison struct {
	*grouper
	ctx           context.Context
	before, after *side
	isStream      bool
	searcher      *regexsample.Searcher
	routes        map[[2]string]*routes // by the shapes of two servers
	structs       map[structPair][]fieldChange
	lists         map[listPair][]Change
	definitions   map[[2]*definition][]Change
	regexes       map[config.Regex]*variable.Regex
	overrides     func() map[*config.Location]string // see configlint.Overrides
	warned        map[*config.Location]bool
}

// Compare returns the differences in behavior, without secrets. It fails if ctx ends, or a regular expression is invalid.
func Compare(ctx context.Context, before, after Input) (*Report, error) {
	g := &grouper{indexes: map[string]int{}}
	dirs := slices.Concat(before.Dirs, after.Dirs)
	slices.SortFunc(dirs, func(a, b string) int { return len(b) - len(a) })
	blocks := [][2]*config.HTTP{{before.Config.HTTP, after.Config.HTTP}, {before.Config.Stream, after.Config.Stream}}
	for i, pair := range blocks {
		oldBlock := cmp.Or(pair[0], &config.HTTP{})
		newBlock := cmp.Or(pair[1], &config.HTTP{})
		c := &comparison{
			grouper:     g,
			ctx:         ctx,
			before:      newSide(oldBlock, newBlock, dirs, before.NewFiles),
			after:       newSide(newBlock, oldBlock, dirs, after.NewFiles),
			isStream:    i == 1,
			searcher:    &regexsample.Searcher{},
			routes:      map[[2]string]*routes{},
			definitions: map[[2]*definition][]Change{},
			regexes:     map[config.Regex]*variable.Regex{},
			overrides:   sync.OnceValue(func() map[*config.Location]string { return configlint.Overrides(after.Config) }),
			warned:      map[*config.Location]bool{},
		}
		c.before.captureNames = sync.OnceValue(func() map[string]bool { return captureNamesIn(before.Config) })
		c.after.captureNames = sync.OnceValue(func() map[string]bool { return captureNamesIn(after.Config) })
		c.clearCaches()
		c.pairVariables(blocksOf(oldBlock.Servers...), blocksOf(newBlock.Servers...), func(*side, string) bool { return true })
		if err := c.compareServers(); err != nil {
			return nil, err
		}
		c.compareUnnamedUpstreams()
		if pair[0] != nil && pair[1] != nil {
			at := Location{Location: []string{"http", "stream"}[i], File: newBlock.Pos.File, Line: newBlock.Pos.Line}
			c.add(at, c.compareStructs(oldBlock, newBlock, "", nil))
		}
		if !c.isStream {
			c.add(Location{Location: "main context"}, c.compareStructs(before.Config, after.Config, "", nil))
		}
	}
	report := &Report{Groups: g.sorted(), Ineffective: g.ineffective}
	if len(report.Groups)+len(report.Ineffective) > 0 {
		mask := (&config.Config{Files: slices.Concat(before.Config.Files, after.Config.Files)}).SecretMask()
		hidden := map[string]string{"": ""}
		report.hideSecrets(func(text string) string {
			if _, known := hidden[text]; !known {
				hidden[text] = mask.HideInText(text)
			}
			return hidden[text]
		})
	}
	return report, nil
}

func (c *comparison) clearCaches() {
	c.structs = map[structPair][]fieldChange{}
	c.lists = map[listPair][]Change{}
}

// compareUnnamedUpstreams compares the upstreams that no setting names. A variable or a release may still select them.
func (c *comparison) compareUnnamedUpstreams() {
	oldOnes := c.before.unnamedUpstreams()
	newOnes := c.after.unnamedUpstreams()
	for _, name := range sortedKeys(oldOnes, newOnes) {
		u := cmp.Or(c.after.upstreams[name], c.before.upstreams[name])
		at := Location{Location: "upstream " + u.Name, File: u.Pos.File, Line: u.Pos.Line}
		a := c.before.upstream(name)
		b := c.after.upstream(name)
		switch {
		case a != nil && b != nil:
			if oldOnes[name] != nil && newOnes[name] != nil {
				c.add(at, inCategory(c.compareDefinitions(a, b), Routing))
			}
		case a != nil && !hasEqual(newOnes, a):
			c.add(at, []Change{{Category: Other, Setting: "upstream", Before: u.Name}})
		case b != nil && !hasEqual(oldOnes, b):
			c.add(at, []Change{{Category: Other, Setting: "upstream", After: u.Name}})
		}
	}
}

func hasEqual(list map[string]*definition, d *definition) bool {
	for _, other := range list {
		if other.id == d.id {
			return true
		}
	}
	return false
}

func inCategory(changes []Change, category Category) []Change {
	changes = slices.Clone(changes)
	for i := range changes {
		changes[i].Category = category
	}
	return changes
}

// sortedKeys returns the keys that either map has.
func sortedKeys[T any](a, b map[string]T) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}
