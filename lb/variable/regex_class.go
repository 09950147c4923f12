package variable

import (
	"errors"
	"strings"
	"unicode/utf8"
)

// translateCharClass translates a character class.
func (t *regexTranslator) translateCharClass() error {
	start := len(t.out)
	t.out = append(t.out, '[')
	t.pos++
	if t.peek('^') {
		t.out = append(t.out, '^')
		t.pos++
	}
	for first := true; ; first = false {
		if t.pos >= len(t.src) {
			return errors.New("missing terminating ] for character class")
		}
		if t.src[t.pos] == ']' && !first {
			t.pos++
			t.out = append(t.out, ']')
			t.lastAtomOffset = start
			t.lastAtomHasQuantifier = false
			return nil
		}
		if err := t.translateClassRange(); err != nil {
			return err
		}
	}
}

func (t *regexTranslator) peek(c byte) bool { return t.pos < len(t.src) && t.src[t.pos] == c }

// translateClassRange translates one class member or range. A hyphen next to a set such as \d is literal.
func (t *regexTranslator) translateClassRange() error {
	low, single, err := t.parseClassItem()
	if err != nil {
		return err
	}
	t.out = append(t.out, low...)
	if !t.peek('-') || t.pos+1 >= len(t.src) || t.src[t.pos+1] == ']' {
		return nil
	}
	t.pos++
	if !single {
		t.out = append(t.out, `\-`...)
		return nil
	}
	high, single, err := t.parseClassItem()
	if err != nil {
		return err
	}
	if single {
		t.out = append(t.out, '-')
	} else {
		t.out = append(t.out, `\-`...)
	}
	t.out = append(t.out, high...)
	return nil
}

// charClassEscapes maps set escapes such as \d to their form inside a character class.
var charClassEscapes = map[byte]string{
	'd': `\d`, 'D': `\D`, 'w': `\w`, 'W': `\W`, 's': whitespaceChars, 'S': `\S`, 'h': horizontalSpaces, 'v': verticalSpaces,
}

// parseClassItem parses one member of a character class. single is true for a character and false for a set such as \d.
func (t *regexTranslator) parseClassItem() (text string, single bool, err error) {
	s := t.src[t.pos:]
	switch c := s[0]; {
	case strings.HasPrefix(s, "[:"):
		if end := strings.Index(s, ":]"); end > 0 {
			t.pos += end + 2
			return s[:end+2], false, nil
		}
	case c == '\\':
		return t.parseClassEscape(s)
	case c >= utf8.RuneSelf || isWordChar(c):
		text, n := t.translateLiteral(s)
		t.pos += n
		return text, true, nil
	}
	t.pos++
	return `\` + s[:1], true, nil
}

// parseClassEscape parses an escape sequence inside a class.
func (t *regexTranslator) parseClassEscape(s string) (text string, single bool, err error) {
	if len(s) < 2 {
		return "", false, errors.New(`\ at end of pattern`)
	}
	c := s[1]
	if set, ok := charClassEscapes[c]; ok {
		t.pos += 2
		return set, false, nil
	}
	switch c {
	case 'b':
		t.pos += 2
		return `\x08`, true, nil
	case 'p', 'P':
		n := unicodePropertyLength(s)
		t.pos += n
		return s[:n], false, nil
	}
	text, n, err := t.translateCharEscape(s)
	t.pos += n
	return text, true, err
}
