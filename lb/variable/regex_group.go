package variable

import (
	"errors"
	"strconv"
	"strings"
)

// group translates a construct that starts with an opening parenthesis.
func (t *translator) group() error {
	s := t.src[t.pos:]
	switch {
	case strings.HasPrefix(s, "(*"):
		return unsupported("a backtracking verb")
	case !strings.HasPrefix(s, "(?"):
		t.groups++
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
	for _, g := range namedOpenings {
		if strings.HasPrefix(s, g.opening) {
			return t.namedGroup(len(g.opening), g.end)
		}
	}
	return t.specialGroup(s)
}

var lookarounds = [...]struct{ opening, reason string }{
	{"(?=", "look-ahead"}, {"(?!", "look-ahead"},
	{"(?<=", "look-behind"}, {"(?<!", "look-behind"},
	{"(?>", "atomic group"},
}

var namedOpenings = [...]struct{ opening, end string }{
	{"(?P<", ">"}, {"(?<", ">"}, {"(?'", "'"},
}

// namedGroup opens a capturing group whose name starts after skip bytes.
func (t *translator) namedGroup(skip int, end string) error {
	name, _, ok := strings.Cut(t.src[t.pos+skip:], end)
	if !ok || name == "" || nameLength(name) != len(name) {
		return errors.New("invalid name of a group")
	}
	for _, g := range t.names {
		if g.name == name {
			return errors.New("two named groups have the same name")
		}
	}
	t.groups++
	t.names = append(t.names, groupName{name, t.groups})
	t.openGroup("(", skip+len(name)+len(end))
	return nil
}

// specialGroup translates non-capturing groups, conditionals, backreferences and flags.
func (t *translator) specialGroup(s string) error {
	switch {
	case strings.HasPrefix(s, "(?:"):
		t.openGroup("(?:", 3)
		return nil
	case strings.HasPrefix(s, "(?("):
		end := strings.IndexByte(s, ')')
		if end < 0 || strings.Trim(s[3:end], "0123456789") != "" {
			return unsupported("this kind of conditional group")
		}
		t.requireBacktracking("conditional group")
		t.openGroup(s[:end+1], end+1)
		return nil
	case strings.HasPrefix(s, "(?P="):
		end := strings.IndexByte(s, ')')
		if end < 0 {
			return errors.New("missing closing parenthesis")
		}
		return t.backreference(s[4:end], end+1)
	case strings.HasPrefix(s, "(?|"):
		return unsupported("a branch reset group")
	}
	return t.flags(s)
}

// flags translates (?imsx-imsx) and (?imsx-imsx:…). It drops flags that the translator handles itself or that have no
// effect.
func (t *translator) flags(s string) error {
	on, retained, next := true, []byte("(?"), t.current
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
			if t.backtracking {
				return unsupported("the flag U together with what needs backtracking")
			}
			retained = append(retained, c)
		case 'x':
			next.extended = on
		case 'J':
		case ')', ':':
			t.applyFlags(strings.TrimSuffix(string(retained), "-"), next, i+1, c == ':')
			return nil
		default:
			return unsupported("a recursive or unknown group (?" + string(c))
		}
	}
	return errors.New("missing closing parenthesis")
}

// applyFlags emits a flag group that takes up skip bytes in the source.
func (t *translator) applyFlags(written string, next groupScope, skip int, group bool) {
	if group {
		t.openGroup(written+":", skip)
		next.start = t.current.start
		t.current = next
		return
	}
	t.pos += skip
	if written != "(?" {
		t.out = append(append(t.out, written...), ')')
	}
	t.current = next
	t.atom = -1
}

// backreference translates a backreference by number, relative number or name that takes up skip bytes in the source.
func (t *translator) backreference(to string, skip int) error {
	n, err := strconv.Atoi(to)
	switch {
	case err == nil && n < 0:
		n += t.groups + 1
	case err != nil:
		n = 0
		for _, g := range t.names {
			if g.name == to {
				n = g.index
			}
		}
	}
	if n <= 0 {
		return errors.New("reference to a group that does not exist")
	}
	t.requireBacktracking("back-reference")
	t.emit(`\k<` + strconv.Itoa(n) + `>`)
	t.pos += skip
	return nil
}
