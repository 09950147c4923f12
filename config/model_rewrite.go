package config

// Instruction is one step of a server's or location's rewrite phase:
// *Set, *Rewrite, *Return, *Break or *If.
type Instruction interface {
	// Position returns the position of the directive.
	Position() Pos
}

// Set is a set directive.
type Set struct {
	Pos   Pos
	Name  string // variable, without $
	Value Text
}

// RewriteFlag is the last argument of rewrite.
type RewriteFlag uint8

// Flags of rewrite.
const (
	RewriteNext      RewriteFlag = iota // no flag: continue with the next instruction
	RewriteLast                         // search for a location again
	RewriteBreak                        // end the rewrite phase here
	RewriteRedirect                     // redirect with 302
	RewritePermanent                    // redirect with 301
)

// Rewrite is a rewrite directive. A replacement that begins with http://, https:// or $scheme redirects (302) even
// without a flag; Flag already reflects that.
type Rewrite struct {
	Pos         Pos
	Regex       Regex
	Replacement Text // without the trailing question mark
	DropArgs    bool // the replacement ended in "?": do not append the query string
	Flag        RewriteFlag
	External    bool // Replacement is an absolute URL, used for Location unchanged
}

// Return is a return directive.
type Return struct {
	Pos  Pos
	Code int  // 302 if only a URL was specified
	Text Text // URL or body; zero Text if none
}

// Break is a break directive.
type Break struct{ Pos Pos }

// If is an if block.
type If struct {
	Pos       Pos
	Condition Condition
	// Body is an unnamed location whose settings, instructions and content handler apply if the condition is true. It
	// inherits the enclosing location's Proxy unless it sets its own.
	Body *Location
}

// Test is the kind of a condition.
type Test uint8

// Tests of an if condition.
const (
	TestTrue   Test = iota // variable is neither empty nor "0"
	TestEqual              // variable equals Value
	TestRegex              // variable matches Regex
	TestFile               // -f: Value names a file
	TestDir                // -d: Value names a directory
	TestExists             // -e: Value names a file, directory or symbolic link
	TestExec               // -x: Value names an executable
)

// Condition is the parenthesized expression of an if.
type Condition struct {
	Test     Test
	Negate   bool
	Variable Text  // "$name", for TestTrue, TestEqual and TestRegex
	Value    Text  // for TestEqual and the file tests
	Regex    Regex // for TestRegex
}

// Position returns the position of the directive.
func (s *Set) Position() Pos { return s.Pos }

// Position returns the position of the directive.
func (r *Rewrite) Position() Pos { return r.Pos }

// Position returns the position of the directive.
func (r *Return) Position() Pos { return r.Pos }

// Position returns the position of the directive.
func (b *Break) Position() Pos { return b.Pos }

// Position returns the position of the directive.
func (i *If) Position() Pos { return i.Pos }
