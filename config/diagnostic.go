package config

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// Diagnostic is an [*Error], a [Warning] or a [Note].
type Diagnostic interface{ position() Pos }

func (e *Error) position() Pos  { return Pos{e.File, e.Line} }
func (w Warning) position() Pos { return w.Pos }
func (n Note) position() Pos    { return n.Pos }

// LoadError is returned for an invalid configuration. Only the diagnostics of its Config are usable.
type LoadError struct{ Config *Config }

// Error returns all errors, one per line.
func (e *LoadError) Error() string {
	lines := make([]string, len(e.Config.Faults))
	for i, f := range e.Config.Faults {
		lines[i] = f.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap returns the first error, an *[Error].
func (e *LoadError) Unwrap() error { return e.Config.Faults[0] }

// Diagnostics returns all errors, warnings and notes in source order, with includes expanded in place.
func (c *Config) Diagnostics() []Diagnostic {
	list := make([]Diagnostic, 0, len(c.Faults)+len(c.Warnings)+len(c.Notes))
	for _, e := range c.Faults {
		list = append(list, e)
	}
	for _, w := range c.Warnings {
		list = append(list, w)
	}
	for _, n := range c.Notes {
		list = append(list, n)
	}
	sortByPosition(c.Files, list)
	return list
}

// sortDiagnostics sorts each kind of diagnostic into source order, which differs from the order in which blocks are
// walked. It also removes duplicate errors, since an error in inherited settings occurs in many blocks.
func (c *Config) sortDiagnostics() {
	seen := map[Error]bool{}
	c.Faults = slices.DeleteFunc(c.Faults, func(e *Error) bool {
		key := Error{Msg: e.Msg, File: e.File, Line: e.Line}
		defer func() { seen[key] = true }()
		return seen[key]
	})
	sortByPosition(c.Files, c.Faults)
	sortByPosition(c.Files, c.Warnings)
	sortByPosition(c.Files, c.Notes)
}

// sortByPosition sorts list into source order, with includes expanded in place.
func sortByPosition[R Diagnostic](files []File, list []R) {
	index := map[string]int{}
	for i, f := range files {
		index[f.Name] = i + 1 // the command line comes before all files
	}
	// The sort key (includePath) is the file and line of each include that leads to a position, followed by the
	// position itself.
	lineOf := func(p Pos) int {
		if p.Line == 0 && index[p.File] > 0 {
			return math.MaxInt // diagnostics about a whole file sort after its last line
		}
		return p.Line
	}
	var includePath func(p Pos) []int
	includePath = func(p Pos) []int {
		i, line := index[p.File], lineOf(p)
		if i == 0 || files[i-1].At.IsZero() {
			return []int{i, line}
		}
		return append(includePath(files[i-1].At), i, line)
	}
	slices.SortStableFunc(list, func(a, b R) int {
		p, q := a.position(), b.position()
		if p.File == q.File {
			return cmp.Compare(lineOf(p), lineOf(q))
		}
		return slices.Compare(includePath(p), includePath(q))
	})
}
