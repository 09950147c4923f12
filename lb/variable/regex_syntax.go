package variable

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// translation is a PCRE pattern rewritten for one of the two engines. Group names are removed because the engines
// number named groups differently.
type translation struct {
	text            string
	utf             bool // (*UTF8): match characters instead of bytes
	groups          int
	names           []groupName
	backtrackReason string // first construct that the linear engine lacks, or empty
}

type groupName struct {
	name  string
	index int
}

// translator rewrites a pattern from left to right.
type translator struct {
	src          string
	pos          int
	backtracking bool // translate for the backtracking engine
	out          []byte
	translation

	open       []groupScope // unclosed groups
	current    groupScope
	atom       int // offset in out of the last repeatable item, or -1
	quantified bool
}

// groupScope holds a group's start offset and flags.
type groupScope struct {
	start               int
	extended, multiline bool
}

// translate rewrites a PCRE pattern for the linear or the backtracking engine.
func translate(pattern string, slow bool) (*translation, error) {
	t := &translator{src: pattern, backtracking: slow, atom: -1}
	for verb := range strings.SplitSeq("(*UTF8) (*UTF) (*UCP)", " ") {
		if rest, ok := strings.CutPrefix(t.src, verb); ok {
			t.src, t.utf = rest, true
		}
	}
	for t.pos < len(t.src) {
		if err := t.step(); err != nil {
			return nil, err
		}
	}
	if len(t.open) > 0 {
		return nil, errors.New("missing closing parenthesis")
	}
	t.text = string(t.out)
	return &t.translation, nil
}

// step translates one item.
func (t *translator) step() error {
	c := t.src[t.pos]
	switch c {
	case '\\':
		return t.escape()
	case '[':
		return t.charClass()
	case '(':
		return t.group()
	case ')':
		return t.closeGroup()
	case '*', '+', '?', '{':
		return t.quantifier()
	case '|':
		t.pos++
		t.out = append(t.out, '|')
		t.atom = -1
		return nil
	case '$':
		t.pos++
		t.dollar()
		return nil
	}
	if t.current.extended && t.skipExtended() {
		return nil
	}
	text, n := t.literal(t.src[t.pos:])
	t.emit(text)
	t.pos += n
	return nil
}

// literal translates the literal character at the start of s; n is its length in the source.
func (t *translator) literal(s string) (text string, n int) {
	switch {
	case s[0] < utf8.RuneSelf:
		return s[:1], 1
	case t.utf:
		_, n = utf8.DecodeRuneInString(s)
		return s[:n], n
	}
	return t.escapeRune(byteRune(s[0])), 1
}

// escapeRune returns r as a numeric escape in the target engine's syntax.
func (t *translator) escapeRune(r rune) string {
	if t.backtracking {
		return fmt.Sprintf(`\u%04x`, r)
	}
	return fmt.Sprintf(`\x{%x}`, r)
}

// emit appends a repeatable item.
func (t *translator) emit(s string) {
	t.atom, t.quantified = len(t.out), false
	t.out = append(t.out, s...)
}

// requireBacktracking records a construct that the linear engine does not support.
func (t *translator) requireBacktracking(reason string) {
	if t.backtrackReason == "" {
		t.backtrackReason = reason
	}
}

// dollar translates $, which in PCRE also matches before a final newline.
func (t *translator) dollar() {
	if t.current.multiline {
		t.emit("$")
		return
	}
	t.endOrNewline()
}

func (t *translator) endOrNewline() {
	if t.backtracking {
		t.emit(`(?=\n?\z)`)
		return
	}
	t.emit(`(?:\n?\z)`)
}

// skipExtended skips whitespace and comments in (?x) mode.
func (t *translator) skipExtended() bool {
	switch t.src[t.pos] {
	case ' ', '\t', '\n', '\r', '\f', '\v':
		t.pos++
		return true
	case '#':
		end := strings.IndexByte(t.src[t.pos:], '\n')
		if end < 0 {
			t.pos = len(t.src)
		} else {
			t.pos += end + 1
		}
		return true
	}
	return false
}

// quantifier translates *, +, ? or {n,m}, including a lazy or possessive suffix.
func (t *translator) quantifier() error {
	n := quantifierLength(t.src[t.pos:])
	if n == 0 { // not a quantifier, so a literal brace
		t.emit(`\{`)
		t.pos++
		return nil
	}
	if t.atom < 0 {
		return errors.New("quantifier does not follow a repeatable item")
	}
	if t.quantified {
		t.wrapAtom("(?:")
	}
	t.out = append(t.out, t.src[t.pos:t.pos+n]...)
	t.pos += n
	t.quantified = true
	switch {
	case strings.HasPrefix(t.src[t.pos:], "?"):
		t.pos++
		t.out = append(t.out, '?')
	case strings.HasPrefix(t.src[t.pos:], "+"):
		t.pos++
		t.requireBacktracking("possessive quantifier")
		t.wrapAtom("(?>")
		t.quantified = false
	}
	return nil
}

// wrapAtom encloses the last item in a group.
func (t *translator) wrapAtom(opening string) {
	item := string(t.out[t.atom:])
	t.out = append(t.out[:t.atom], opening...)
	t.out = append(t.out, item...)
	t.out = append(t.out, ')')
}

// quantifierLength returns the length of the quantifier at the start of s, or 0 if there is none.
func quantifierLength(s string) int {
	if s[0] != '{' {
		return 1
	}
	end := strings.IndexByte(s, '}')
	if end < 0 {
		return 0
	}
	low, high, _ := strings.Cut(s[1:end], ",")
	if low == "" || strings.Trim(low+high, "0123456789") != "" {
		return 0
	}
	return end + 1
}

// closeGroup ends the innermost group, which becomes a repeatable item.
func (t *translator) closeGroup() error {
	if len(t.open) == 0 {
		return errors.New("unmatched closing parenthesis")
	}
	t.pos++
	t.out = append(t.out, ')')
	start := t.current.start
	t.current = t.open[len(t.open)-1]
	t.open = t.open[:len(t.open)-1]
	t.atom, t.quantified = start, false
	return nil
}

// openGroup starts a group and emits opening; skip is the opener's length in the source.
func (t *translator) openGroup(opening string, skip int) {
	t.open = append(t.open, t.current)
	t.current.start = len(t.out)
	t.out = append(t.out, opening...)
	t.pos += skip
	t.atom = -1
}

func unsupported(what string) error { return fmt.Errorf("%s is not supported", what) }
