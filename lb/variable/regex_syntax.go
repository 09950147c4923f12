package variable

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// translatedRegex is a PCRE pattern rewritten for the linear-time or the backtracking regex engine. Group names are
// removed because the engines number named groups differently.
type translatedRegex struct {
	text            string
	utf8Mode        bool // (*UTF8): match characters instead of bytes
	numGroups       int
	groupNames      []groupName
	backtrackReason string // first construct that the linear-time regexp engine cannot run, or empty
}

type groupName struct {
	name  string
	index int
}

// regexTranslator rewrites a pattern from left to right.
type regexTranslator struct {
	src            string
	pos            int
	forBacktracker bool // translate for the backtracking engine
	out            []byte
	translatedRegex

	openGroups            []groupScope
	currentGroup          groupScope
	lastAtomOffset        int // offset in the output of the last item that a quantifier may follow, or -1
	lastAtomHasQuantifier bool
}

// groupScope holds where a regex group starts in the translated pattern, and the flags in effect inside it.
type groupScope struct {
	startOffset             int
	extendedMode, multiline bool
}

// translatePCRE rewrites a PCRE pattern for the linear or the backtracking engine.
func translatePCRE(pattern string, slow bool) (*translatedRegex, error) {
	t := &regexTranslator{src: pattern, forBacktracker: slow, lastAtomOffset: -1}
	for verb := range strings.SplitSeq("(*UTF8) (*UTF) (*UCP)", " ") {
		if rest, ok := strings.CutPrefix(t.src, verb); ok {
			t.src = rest
			t.utf8Mode = true
		}
	}
	for t.pos < len(t.src) {
		if err := t.translateNext(); err != nil {
			return nil, err
		}
	}
	if len(t.openGroups) > 0 {
		return nil, errors.New("missing closing parenthesis")
	}
	t.text = string(t.out)
	return &t.translatedRegex, nil
}

// translateNext translates the next syntax element of the pattern.
func (t *regexTranslator) translateNext() error {
	c := t.src[t.pos]
	switch c {
	case '\\':
		return t.translateEscape()
	case '[':
		return t.translateCharClass()
	case '(':
		return t.translateGroup()
	case ')':
		return t.closeGroup()
	case '*', '+', '?', '{':
		return t.translateQuantifier()
	case '|':
		t.pos++
		t.out = append(t.out, '|')
		t.lastAtomOffset = -1
		return nil
	case '$':
		t.pos++
		t.translateDollar()
		return nil
	}
	if t.currentGroup.extendedMode && t.skipSpaceAndComments() {
		return nil
	}
	text, n := t.translateLiteral(t.src[t.pos:])
	t.emitAtom(text)
	t.pos += n
	return nil
}

// translateLiteral translates the literal character at the start of s; n is its length in the source.
func (t *regexTranslator) translateLiteral(s string) (text string, n int) {
	switch {
	case s[0] < utf8.RuneSelf:
		return s[:1], 1
	case t.utf8Mode:
		_, n = utf8.DecodeRuneInString(s)
		return s[:n], n
	}
	return t.escapeRune(byteToRune(s[0])), 1
}

// escapeRune returns r as a numeric escape in the target engine's syntax.
func (t *regexTranslator) escapeRune(r rune) string {
	if t.forBacktracker {
		return fmt.Sprintf(`\u%04x`, r)
	}
	return fmt.Sprintf(`\x{%x}`, r)
}

// emitAtom appends s to the translated pattern as one atom, which a following quantifier applies to.
func (t *regexTranslator) emitAtom(s string) {
	t.lastAtomOffset = len(t.out)
	t.lastAtomHasQuantifier = false
	t.out = append(t.out, s...)
}

// requireBacktracking records a construct that the linear engine does not support.
func (t *regexTranslator) requireBacktracking(reason string) {
	t.backtrackReason = cmp.Or(t.backtrackReason, reason)
}

// translateDollar translates $, which in PCRE also matches before a final newline.
func (t *regexTranslator) translateDollar() {
	if t.currentGroup.multiline {
		t.emitAtom("$")
		return
	}
	t.emitEndAnchor()
}

func (t *regexTranslator) emitEndAnchor() {
	if t.forBacktracker {
		t.emitAtom(`(?=\n?\z)`)
		return
	}
	t.emitAtom(`(?:\n?\z)`)
}

// skipSpaceAndComments skips whitespace and comments in (?x) mode.
func (t *regexTranslator) skipSpaceAndComments() bool {
	switch t.src[t.pos] {
	case ' ', '\t', '\n', '\r', '\f', '\v':
		t.pos++
		return true
	case '#':
		_, rest, _ := strings.Cut(t.src[t.pos:], "\n")
		t.pos = len(t.src) - len(rest)
		return true
	}
	return false
}

// translateQuantifier translates *, +, ? or {n,m}, including a lazy or possessive suffix.
func (t *regexTranslator) translateQuantifier() error {
	n := quantifierLength(t.src[t.pos:])
	if n == 0 { // not a quantifier, so a literal brace
		t.emitAtom(`\{`)
		t.pos++
		return nil
	}
	if t.lastAtomOffset < 0 {
		return errors.New("quantifier does not follow a repeatable item")
	}
	if t.lastAtomHasQuantifier {
		t.wrapAtom("(?:")
	}
	t.out = append(t.out, t.src[t.pos:t.pos+n]...)
	t.pos += n
	t.lastAtomHasQuantifier = true
	switch {
	case strings.HasPrefix(t.src[t.pos:], "?"):
		t.pos++
		t.out = append(t.out, '?')
	case strings.HasPrefix(t.src[t.pos:], "+"):
		t.pos++
		t.requireBacktracking("possessive quantifier")
		t.wrapAtom("(?>")
		t.lastAtomHasQuantifier = false
	}
	return nil
}

// wrapAtom encloses the most recently emitted regex atom in a group that starts with opening.
func (t *regexTranslator) wrapAtom(opening string) {
	item := string(t.out[t.lastAtomOffset:])
	t.out = append(t.out[:t.lastAtomOffset], opening...)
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

// closeGroup ends the innermost regex group, so that a following quantifier applies to the whole group.
func (t *regexTranslator) closeGroup() error {
	if len(t.openGroups) == 0 {
		return errors.New("unmatched closing parenthesis")
	}
	t.pos++
	t.out = append(t.out, ')')
	start := t.currentGroup.startOffset
	t.currentGroup = t.openGroups[len(t.openGroups)-1]
	t.openGroups = t.openGroups[:len(t.openGroups)-1]
	t.lastAtomOffset = start
	t.lastAtomHasQuantifier = false
	return nil
}

// openGroup starts a regex group by emitting opening, such as "(?:". It consumes skip bytes of the PCRE pattern.
func (t *regexTranslator) openGroup(opening string, skip int) {
	t.openGroups = append(t.openGroups, t.currentGroup)
	t.currentGroup.startOffset = len(t.out)
	t.out = append(t.out, opening...)
	t.pos += skip
	t.lastAtomOffset = -1
}

func unsupportedError(what string) error { return fmt.Errorf("%s is not supported", what) }
