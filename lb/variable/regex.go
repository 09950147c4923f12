package variable

import (
	"fmt"
	"iter"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
)

// matchLimit bounds one match on the backtracking engine, whose time may grow
// exponentially with its subject.
const matchLimit = 100 * time.Millisecond

// Capturer is a Source that remembers what the groups of its last match held.
type Capturer interface {
	// SetCaptures takes the groups of a match as pairs of offsets into
	// subject, the whole match first; pairs is void after the call. An
	// expression without groups passes none.
	SetCaptures(subject []byte, pairs []int)
}

// Regex is a compiled regular expression in PCRE's syntax. It is immutable and
// safe for concurrent use.
type Regex struct {
	conf   config.Regex
	utf    bool // characters count, not bytes
	linear *regexp.Regexp
	slow   *backtracker // nil where the linear engine can do it
	reason string
	groups int
	names  []groupName
	named  []namedGroup
}

type namedGroup struct {
	index int
	set   Setter
}

// CompileRegex compiles an expression of the configuration. Its named groups
// become variables of the table, assigned at each match; t may be nil where
// names are of no interest.
func CompileRegex(t *Table, conf config.Regex) (*Regex, error) {
	tr, err := translate(conf.Pattern, false)
	if err != nil {
		return nil, conf.Pos.Errorf("invalid regular expression %q: %v", conf.Pattern, err)
	}
	x := &Regex{conf: conf, utf: tr.utf, reason: tr.reason, groups: tr.groups, names: tr.names}
	if err := x.compile(tr); err != nil {
		return nil, conf.Pos.Errorf("invalid regular expression %q: %v", conf.Pattern, err)
	}
	if t == nil {
		return x, nil
	}
	if x.slow != nil {
		t.slow = append(t.slow, x)
	}
	for _, g := range tr.names {
		v, err := t.AddAssigned(g.name)
		if err != nil {
			return nil, conf.Pos.Errorf("%v", err)
		}
		x.named = append(x.named, namedGroup{g.index, v.Set})
	}
	return x, nil
}

// compile takes the linear engine where it can express the pattern, else the
// backtracking one.
func (x *Regex) compile(tr *translation) error {
	var linearErr error
	if tr.reason == "" {
		src := tr.text
		if x.conf.NoCase {
			src = "(?i)" + src
		}
		if x.linear, linearErr = regexp.Compile(src); linearErr == nil {
			return nil
		}
		x.reason = strings.TrimPrefix(linearErr.Error(), "error parsing regexp: ")
	}
	slow, err := translate(x.conf.Pattern, true)
	if err != nil {
		return err
	}
	x.slow, err = newBacktracker(slow, x.conf.NoCase)
	switch {
	case err == nil:
		return nil
	case linearErr != nil:
		return linearErr
	}
	return err
}

// GroupNames lists the named groups of a pattern, for those who must declare
// variables before they compile. A pattern that is not well-formed has none.
func GroupNames(pattern string) []string {
	tr, err := translate(pattern, false)
	if err != nil {
		return nil
	}
	names := make([]string, len(tr.names))
	for i, g := range tr.names {
		names[i] = g.name
	}
	return names
}

// String returns the pattern as it was written.
func (x *Regex) String() string { return x.conf.Pattern }

// Names goes through the named groups with their numbers.
func (x *Regex) Names() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for _, g := range x.names {
			if !yield(g.name, g.index) {
				return
			}
		}
	}
}

// Groups is the number of capturing groups.
func (x *Regex) Groups() int { return x.groups }

// Slow tells whether the pattern runs on the backtracking engine, under a time
// limit, and what in it the linear engine cannot do.
func (x *Regex) Slow() (reason string, slow bool) { return x.reason, x.slow != nil }

// Pos is the place of the expression's directive.
func (x *Regex) Pos() config.Pos { return x.conf.Pos }

// Match tells whether the expression matches somewhere in the subject, which
// must live and stay unchanged as long as the source. A match sets the
// source's captures and the variables of named groups; s may be nil. Without
// groups nothing is allocated. A match that times out returns false and fails
// the source's evaluation.
func (x *Regex) Match(s Source, subject []byte) bool {
	c, _ := s.(Capturer)
	if x.slow == nil && x.groups == 0 {
		if !x.matches(subject) {
			return false
		}
		if c != nil {
			c.SetCaptures(subject, nil)
		}
		return true
	}
	pairs := x.findFor(s, subject)
	if pairs == nil {
		return false
	}
	if c != nil {
		c.SetCaptures(subject, pairs)
	}
	if s != nil {
		x.assign(s, subject, pairs)
	}
	return true
}

// Test is Match without setting captures or variables.
func (x *Regex) Test(s Source, subject []byte) bool {
	if x.slow == nil {
		return x.matches(subject)
	}
	return x.findFor(s, subject) != nil
}

// findFor is Find that reports a timeout to s, which may be nil.
func (x *Regex) findFor(s Source, subject []byte) []int {
	if x.slow != nil && s != nil && s.Budget().Failed() {
		return nil // one timeout per request is enough
	}
	pairs, err := x.Find(subject)
	if err != nil && s != nil {
		Fail(s, err)
	}
	return pairs
}

// Find returns the first match and its groups as pairs of offsets, -1 where a
// group took no part; nil without a match. Unlike PCRE's, the match as a whole
// takes in the newline that `$` allows at the end, and what stands before \K.
// The error reports a timeout.
func (x *Regex) Find(subject []byte) ([]int, error) {
	if x.slow != nil {
		pairs, finished := x.slow.find(subject)
		if !finished {
			return nil, fmt.Errorf("regular expression %q timed out", x.conf.Pattern)
		}
		return pairs, nil
	}
	if x.utf || isASCII(subject) {
		return x.linear.FindSubmatchIndex(subject), nil
	}
	wide := widen(subject)
	defer widened.Put(wide)
	pairs := x.linear.FindSubmatchIndex(*wide)
	for i, at := range pairs {
		if at > 0 {
			pairs[i] = utf8.RuneCount((*wide)[:at])
		}
	}
	return pairs, nil
}

// matches is Find on the linear engine where nobody asks for groups.
func (x *Regex) matches(subject []byte) bool {
	if x.utf || isASCII(subject) {
		return x.linear.Match(subject)
	}
	wide := widen(subject)
	defer widened.Put(wide)
	return x.linear.Match(*wide)
}

// assign gives the named groups their values; one that took no part is empty.
func (x *Regex) assign(s Source, subject []byte, pairs []int) {
	for _, g := range x.named {
		from, to := pairs[2*g.index], pairs[2*g.index+1]
		if from < 0 {
			from, to = 0, 0
		}
		g.set(s, subject[from:to:to])
	}
}
