package config

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Pos is the position of a directive in the configuration. The zero Pos marks a default value.
type Pos struct {
	File string // name of the file as it was opened
	Line int    // 1-based line of the directive's final ";" or "{"; 0 on the command line
}

// String returns "FILE:LINE", as nginx formats positions, or "command line".
func (p Pos) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// IsZero reports whether p is the zero position.
func (p Pos) IsZero() bool { return p.File == "" && p.Line == 0 }

// Errorf returns an Error at p.
func (p Pos) Errorf(format string, args ...any) *Error {
	return &Error{Msg: fmt.Sprintf(format, args...), File: p.File, Line: p.Line}
}

// Error is a configuration error, worded as in nginx.
type Error struct {
	Msg  string // message text, without position or severity
	File string // empty if the error has no position
	Line int    // 0 if the error concerns a whole file or the command line
	Hint string // suggested fix, printed after the position; may be empty
	Err  error  // underlying error if a file could not be read, or nil
}

// Unwrap returns the underlying system error, if any.
func (e *Error) Unwrap() error { return e.Err }

// Error returns the message that nginx would log after the severity, followed by any hint.
func (e *Error) Error() string { return formatDiagnostic(e.Msg, e.position(), e.Hint) }

// formatDiagnostic returns "msg in FILE:LINE (hint)", omitting the parts that are empty.
func formatDiagnostic(msg string, at Pos, hint string) string {
	if at.File != "" {
		msg += " in " + at.String()
	}
	if hint != "" {
		msg += " (" + hint + ")"
	}
	return msg
}

// Warning is a likely mistake that does not prevent loading.
type Warning struct {
	Pos  Pos
	Msg  string // uses nginx's wording where nginx has the same warning
	Hint string // suggested fix; may be empty
}

// String formats the warning as one line: message, position, then hint.
func (w Warning) String() string { return formatDiagnostic(w.Msg, w.Pos, w.Hint) }

// Note reports a directive that was accepted but has no effect or behaves differently from nginx.
type Note struct {
	Pos       Pos
	Directive string       // directive name, plus a parameter if the note concerns only that, as in "listen ... http2"
	State     SupportLevel // support level of the directive; Supported if the note is advice or a difference from nginx
	Msg       string       // one-sentence explanation, without position
}

// String formats the note as one line: message, then position.
func (n Note) String() string { return formatDiagnostic(n.Msg, n.Pos, "") }

// SupportLevel is weir's level of support for a directive.
type SupportLevel uint8

// Values of SupportLevel.
const (
	Supported      SupportLevel = iota // takes effect
	Ignored                            // accepted without effect, because weir needs no such setting
	NotImplemented                     // accepted without effect; it belongs to a feature that weir lacks
	Refused                            // an error, because ignoring it would be unsafe
)

// String returns the term used in the documentation.
func (s SupportLevel) String() string {
	return enumName(s, "supported", "ignored", "not implemented", "refused")
}

// enumName returns the name of a constant, or its number if it has no name.
func enumName[T ~uint8](c T, names ...string) string {
	if int(c) < len(names) {
		return names[c]
	}
	return strconv.Itoa(int(c))
}

// Diagnostic is an [*Error], a [Warning] or a [Note].
type Diagnostic interface{ position() Pos }

func (e *Error) position() Pos  { return Pos{e.File, e.Line} }
func (w Warning) position() Pos { return w.Pos }
func (n Note) position() Pos    { return n.Pos }

// LoadError is returned for an invalid configuration. Only the diagnostics of its Config are usable.
type LoadError struct{ Config *Config }

// Error returns all errors, one per line.
func (e *LoadError) Error() string {
	lines := make([]string, len(e.Config.Errors))
	for i, f := range e.Config.Errors {
		lines[i] = f.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap returns the first error, an *[Error].
func (e *LoadError) Unwrap() error { return e.Config.Errors[0] }

// Diagnostics returns the errors, warnings and notes to show to the user, in source order with includes expanded in
// place. Harmless ignored directives are named together in one final [Note], which has no position.
func (c *Config) Diagnostics() []Diagnostic {
	var list []Diagnostic
	for _, e := range c.Errors {
		list = append(list, e)
	}
	for _, w := range c.Warnings {
		list = append(list, w)
	}
	var harmless []string
	for _, n := range c.Notes {
		switch {
		case n.State != Ignored, n.Directive == "zone_sync" && c.Cluster == nil:
			// Ignoring zone_sync matters without a cluster: zones are then not synchronized at all.
			list = append(list, n)
		case !slices.Contains(harmless, n.Directive):
			harmless = append(harmless, n.Directive)
		}
	}
	sortByPosition(c.Files, list)
	if len(harmless) > 0 {
		list = append(list, Note{State: Ignored, Msg: "ignoring directives that weir does not need: " + strings.Join(harmless, ", ")})
	}
	return list
}

// sortDiagnostics sorts each kind of diagnostic into source order, which differs from the order in which blocks are
// walked. It also removes duplicate errors, since an error in inherited settings occurs in many blocks.
func (c *Config) sortDiagnostics() {
	seen := map[Error]bool{}
	c.Errors = slices.DeleteFunc(c.Errors, func(e *Error) bool {
		key := Error{Msg: e.Msg, File: e.File, Line: e.Line}
		defer func() { seen[key] = true }()
		return seen[key]
	})
	sortByPosition(c.Files, c.Errors)
	sortByPosition(c.Files, c.Warnings)
	sortByPosition(c.Files, c.Notes)
}

// sortByPosition sorts list into source order, with includes expanded in place.
func sortByPosition[R Diagnostic](files []File, list []R) {
	index := map[string]int{}
	for i, f := range files {
		index[f.Name] = i + 1 // start at 1, so that the command line (0) sorts before all files
	}
	// Positions sort by includePath: the file index and line of each include directive that leads to the position,
	// followed by those of the position itself.
	lineOf := func(p Pos) int {
		if p.Line == 0 && index[p.File] > 0 {
			return math.MaxInt // diagnostics about a whole file sort after its last line
		}
		return p.Line
	}
	var includePath func(p Pos) []int
	includePath = func(p Pos) []int {
		i := index[p.File]
		line := lineOf(p)
		if i == 0 || files[i-1].At.IsZero() {
			return []int{i, line}
		}
		return append(includePath(files[i-1].At), i, line)
	}
	slices.SortStableFunc(list, func(a, b R) int {
		p := a.position()
		q := b.position()
		if p.File == q.File {
			return cmp.Compare(lineOf(p), lineOf(q))
		}
		return slices.Compare(includePath(p), includePath(q))
	})
}
