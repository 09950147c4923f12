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

// matchTimeout limits one match on the backtracking engine, which can take time exponential in the subject's length.
const matchTimeout = 100 * time.Millisecond

// CaptureStore is implemented by a Source that stores the capture groups of its last match.
type CaptureStore interface {
	// SetCaptures stores the capture groups of a match. pairs holds start and end offsets into subject, the whole match
	// first, and is empty for an expression without groups. SetCaptures must not retain pairs.
	SetCaptures(subject []byte, pairs []int)
}

// Regex is a compiled regular expression in PCRE's syntax. It is immutable and
// safe for concurrent use.
type Regex struct {
	*regexProgram
	conf         config.Regex
	groupSetters []groupSetter
}

// regexProgram is the part of a Regex that depends only on its pattern.
type regexProgram struct {
	utf8Mode           bool // match UTF-8 characters instead of bytes
	linearTimeEngine   *regexp.Regexp
	backtrackingEngine *backtracker // nil if the linear engine supports the pattern
	backtrackReason    string
	numGroups          int
	groupNames         []groupName
}

type groupSetter struct {
	index int
	set   Setter
}

// CompileRegex compiles a regular expression from the configuration. Its named groups become variables in t and are
// assigned on each match. t may be nil if the names are not needed.
func CompileRegex(t *Table, conf config.Regex) (*Regex, error) {
	if t != nil {
		return memoize(&t.regexes, conf, func() (*Regex, error) { return t.newRegex(conf) })
	}
	program, err := newRegexProgram(conf)
	if err != nil {
		return nil, err
	}
	return &Regex{regexProgram: program, conf: conf}, nil
}

func (t *Table) newRegex(conf config.Regex) (*Regex, error) {
	key := config.Regex{Pattern: conf.Pattern, NoCase: conf.NoCase}
	program, err := memoize(&t.regexPrograms, key, func() (*regexProgram, error) { return newRegexProgram(conf) })
	if err != nil {
		return nil, err
	}
	x := &Regex{regexProgram: program, conf: conf}
	if x.backtrackingEngine != nil {
		t.backtrackingRegexes = append(t.backtrackingRegexes, x)
	}
	for _, g := range x.groupNames {
		v, err := t.AddAssignable(g.name)
		if err != nil {
			return nil, conf.Pos.Errorf("%v", err)
		}
		x.groupSetters = append(x.groupSetters, groupSetter{g.index, v.Set})
	}
	return x, nil
}

func newRegexProgram(conf config.Regex) (*regexProgram, error) {
	tr, err := translatePCRE(conf.Pattern, false)
	if err != nil {
		return nil, conf.Pos.Errorf("invalid regular expression %q: %v", conf.Pattern, err)
	}
	x := &regexProgram{utf8Mode: tr.utf8Mode, backtrackReason: tr.backtrackReason, numGroups: tr.numGroups, groupNames: tr.groupNames}
	if err := x.compile(conf, tr); err != nil {
		return nil, conf.Pos.Errorf("invalid regular expression %q: %v", conf.Pattern, err)
	}
	return x, nil
}

// compile uses the linear-time engine if it supports the pattern, and the backtracking engine otherwise.
func (x *regexProgram) compile(conf config.Regex, tr *translatedRegex) error {
	var linearErr error
	if tr.backtrackReason == "" && repeatsTooMuch(tr.text) {
		x.backtrackReason = "large counted repetitions"
	}
	if x.backtrackReason == "" {
		src := tr.text
		if conf.NoCase {
			src = "(?i)" + src
		}
		x.linearTimeEngine, linearErr = regexp.Compile(src)
		if linearErr == nil {
			return nil
		}
		x.backtrackReason = strings.TrimPrefix(linearErr.Error(), "error parsing regexp: ")
	}
	slow, err := translatePCRE(conf.Pattern, true)
	if err != nil {
		return err
	}
	x.backtrackingEngine, err = newBacktracker(slow, conf.NoCase)
	switch {
	case err == nil:
		return nil
	case linearErr != nil:
		return linearErr
	}
	return err
}

// GroupNames returns the named groups of a pattern, so that their variables can be declared before compilation. It
// returns nil for an invalid pattern.
func GroupNames(pattern string) []string {
	tr, err := translatePCRE(pattern, false)
	if err != nil {
		return nil
	}
	names := make([]string, len(tr.groupNames))
	for i, g := range tr.groupNames {
		names[i] = g.name
	}
	return names
}

// String returns the pattern as it was written.
func (x *Regex) String() string { return x.conf.Pattern }

// NumGroups returns the number of capturing groups.
func (x *Regex) NumGroups() int { return x.numGroups }

// NamedGroups iterates over the named groups and their numbers.
func (x *Regex) NamedGroups() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for _, g := range x.groupNames {
			if !yield(g.name, g.index) {
				return
			}
		}
	}
}

// UsesBacktracking reports whether the pattern runs on the backtracking engine, with a timeout, and which construct requires that.
func (x *Regex) UsesBacktracking() (reason string, slow bool) {
	return x.backtrackReason, x.backtrackingEngine != nil
}

// Pos returns the position of the expression's directive.
func (x *Regex) Pos() config.Pos { return x.conf.Pos }

// Match reports whether the expression matches anywhere in subject, which must stay valid and unchanged for the
// lifetime of s. A match sets the captures and named-group variables of s, which may be nil. Match does not allocate if
// there are no groups. On timeout it returns false and reports the error to s with FailEvaluation.
func (x *Regex) Match(s Source, subject []byte) bool {
	c, _ := s.(CaptureStore)
	if x.backtrackingEngine == nil && x.numGroups == 0 {
		if !x.matchLinear(subject) {
			return false
		}
		if c != nil {
			c.SetCaptures(subject, nil)
		}
		return true
	}
	pairs := x.findOrReportTimeout(s, subject)
	if pairs == nil {
		return false
	}
	if c != nil {
		c.SetCaptures(subject, pairs)
	}
	if s != nil {
		x.setNamedGroups(s, subject, pairs)
	}
	return true
}

// MatchWithoutCaptures is Match without setting captures or variables.
func (x *Regex) MatchWithoutCaptures(s Source, subject []byte) bool {
	if x.backtrackingEngine == nil {
		return x.matchLinear(subject)
	}
	return x.findOrReportTimeout(s, subject) != nil
}

// findOrReportTimeout is like Find but reports a timeout to s, which may be nil.
func (x *Regex) findOrReportTimeout(s Source, subject []byte) []int {
	if x.backtrackingEngine != nil && s != nil && s.EvalBudget().Failed() {
		return nil // an earlier variable evaluation for s has failed; skip a match that may time out
	}
	pairs, err := x.Find(subject)
	if err != nil && s != nil {
		FailEvaluation(s, err)
	}
	return pairs
}

// Find returns the first match and its groups as pairs of offsets (-1 for an unmatched group), or nil if there is no
// match. Unlike in PCRE, the whole match includes the final newline that `$` allows and the text before \K. The error
// reports a timeout.
func (x *Regex) Find(subject []byte) ([]int, error) {
	if x.backtrackingEngine != nil {
		pairs, finished := x.backtrackingEngine.find(subject)
		if !finished {
			return nil, fmt.Errorf("regular expression %q timed out", x.conf.Pattern)
		}
		return pairs, nil
	}
	if x.utf8Mode || isASCII(subject) {
		return x.linearTimeEngine.FindSubmatchIndex(subject), nil
	}
	wide := mapBytesToRunes(subject)
	defer byteRunePool.Put(wide)
	pairs := x.linearTimeEngine.FindSubmatchIndex(*wide)
	for i, at := range pairs {
		if at > 0 {
			pairs[i] = utf8.RuneCount((*wide)[:at])
		}
	}
	return pairs, nil
}

// matchLinear matches on the linear engine without capturing groups.
func (x *Regex) matchLinear(subject []byte) bool {
	if x.utf8Mode || isASCII(subject) {
		return x.linearTimeEngine.Match(subject)
	}
	wide := mapBytesToRunes(subject)
	defer byteRunePool.Put(wide)
	return x.linearTimeEngine.Match(*wide)
}

// setNamedGroups assigns the variables of the named groups. Unmatched groups are empty.
func (x *Regex) setNamedGroups(s Source, subject []byte, pairs []int) {
	for _, g := range x.groupSetters {
		from, to := pairs[2*g.index], pairs[2*g.index+1]
		if from < 0 {
			from, to = 0, 0
		}
		g.set(s, subject[from:to:to])
	}
}
