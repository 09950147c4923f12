package variable

import (
	"errors"
	"slices"
	"strconv"
	"strings"
)

// translateGroup translates a construct that starts with an opening parenthesis.
func (t *regexTranslator) translateGroup() error {
	s := t.src[t.pos:]
	switch {
	case strings.HasPrefix(s, "(*"):
		return errors.New("backtracking verbs such as (*FAIL) are not supported")
	case !strings.HasPrefix(s, "(?"):
		t.numGroups++
		t.openGroup("(", 1)
		return nil
	case strings.HasPrefix(s, "(?#"):
		end := strings.IndexByte(s, ')')
		if end < 0 {
			return errors.New("missing ) after (?# comment")
		}
		t.pos += end + 1
		return nil
	}
	for _, g := range lookarounds {
		if strings.HasPrefix(s, g.opening) {
			t.requireBacktracking(g.reason)
			t.openGroup(g.opening, len(g.opening))
			return nil
		}
	}
	for _, g := range namedGroupDelimiters {
		if strings.HasPrefix(s, g.opening) {
			return t.openNamedGroup(len(g.opening), g.end)
		}
	}
	return t.translateSpecialGroup(s)
}

var lookarounds = [...]struct{ opening, reason string }{
	{"(?=", "look-ahead"}, {"(?!", "look-ahead"},
	{"(?<=", "look-behind"}, {"(?<!", "look-behind"},
	{"(?>", "atomic group"},
}

var namedGroupDelimiters = [...]struct{ opening, end string }{
	{"(?P<", ">"}, {"(?<", ">"}, {"(?'", "'"},
}

// openNamedGroup opens a named capturing group. The name starts skip bytes after the current position and is terminated
// by end.
func (t *regexTranslator) openNamedGroup(skip int, end string) error {
	name, _, ok := strings.Cut(t.src[t.pos+skip:], end)
	if !ok || name == "" || nameLength(name) != len(name) {
		return errors.New("invalid capture group name")
	}
	if slices.ContainsFunc(t.groupNames, func(g groupName) bool { return g.name == name }) {
		return errors.New("two named groups have the same name")
	}
	t.numGroups++
	t.groupNames = append(t.groupNames, groupName{name, t.numGroups})
	t.openGroup("(", skip+len(name)+len(end))
	return nil
}

// translateSpecialGroup translates non-capturing groups, conditionals, backreferences and flags.
func (t *regexTranslator) translateSpecialGroup(s string) error {
	switch {
	case strings.HasPrefix(s, "(?:"):
		t.openGroup("(?:", 3)
		return nil
	case strings.HasPrefix(s, "(?("):
		end := strings.IndexByte(s, ')')
		if end < 0 || strings.Trim(s[3:end], "0123456789") != "" {
			return errors.New("a conditional group is supported only with a group number as its condition")
		}
		t.requireBacktracking("conditional group")
		t.openGroup(s[:end+1], end+1)
		return nil
	case strings.HasPrefix(s, "(?P="):
		end := strings.IndexByte(s, ')')
		if end < 0 {
			return errors.New("missing closing parenthesis")
		}
		return t.translateBackreference(s[4:end], end+1)
	case strings.HasPrefix(s, "(?|"):
		return errors.New("branch reset groups (?|...) are not supported")
	}
	return t.translateFlags(s)
}

// translateFlags translates (?imsx-imsx) and (?imsx-imsx:…). It drops flags that the translator handles itself or that have no
// effect.
func (t *regexTranslator) translateFlags(s string) error {
	on := true
	retained := []byte("(?")
	next := t.currentGroup
	for i := 2; i < len(s); i++ {
		switch c := s[i]; c {
		case '-':
			on = false
			retained = append(retained, c)
		case 'i', 's':
			retained = append(retained, c)
		case 'm':
			next.multiline = on
			retained = append(retained, c)
		case 'U':
			if t.forBacktracker {
				return errors.New("the ungreedy flag (?U) is not supported in a pattern that needs backtracking")
			}
			retained = append(retained, c)
		case 'x':
			next.extendedMode = on
		case 'J':
		case ')', ':':
			t.emitFlagGroup(strings.TrimSuffix(string(retained), "-"), next, i+1, c == ':')
			return nil
		default:
			return unsupportedError("a recursive or unknown group (?" + string(c))
		}
	}
	return errors.New("missing closing parenthesis")
}

// emitFlagGroup emits a regex flag setting such as "(?i)" or, if group is set, opens a group with flags such as "(?i:".
// skip is the construct's length in the PCRE pattern.
func (t *regexTranslator) emitFlagGroup(written string, next groupScope, skip int, group bool) {
	if group {
		t.openGroup(written+":", skip)
		next.startOffset = t.currentGroup.startOffset
		t.currentGroup = next
		return
	}
	t.pos += skip
	if written != "(?" {
		t.out = append(append(t.out, written...), ')')
	}
	t.currentGroup = next
	t.lastAtomOffset = -1
}

// translateBackreference translates a backreference by number, relative number or name. It is skip bytes long in the
// PCRE pattern.
func (t *regexTranslator) translateBackreference(to string, skip int) error {
	n, err := strconv.Atoi(to)
	switch {
	case err == nil && n < 0:
		n += t.numGroups + 1
	case err != nil:
		n = 0
		for _, g := range t.groupNames {
			if g.name == to {
				n = g.index
			}
		}
	}
	if n <= 0 {
		return errors.New("reference to a group that does not exist")
	}
	t.requireBacktracking("back-reference")
	t.emitAtom(`\k<` + strconv.Itoa(n) + `>`)
	t.pos += skip
	return nil
}
