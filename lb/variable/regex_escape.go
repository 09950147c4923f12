package variable

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-lb/weir/internal/ascii"
)

const (
	whitespaceChars  = `\t\n\v\f\r ` // PCRE's \s includes the vertical tab, Go's does not
	verticalSpaces   = `\n\v\f\r`
	horizontalSpaces = `\t `
)

// escapeTranslations maps PCRE escapes outside character classes to the target engine's syntax. Escapes that map to ""
// are dropped: they consume no input and have no effect that matters to weir.
var escapeTranslations = map[byte]string{
	's': `[` + whitespaceChars + `]`, 'S': `[^` + whitespaceChars + `]`,
	'h': `[` + horizontalSpaces + `]`, 'H': `[^` + horizontalSpaces + `]`,
	'v': `[` + verticalSpaces + `]`, 'V': `[^` + verticalSpaces + `]`,
	'R': `(?:\r\n|[` + verticalSpaces + `])`, 'N': `[^\n]`,
	'd': `\d`, 'D': `\D`, 'w': `\w`, 'W': `\W`,
	'b': `\b`, 'B': `\B`, 'A': `\A`, 'z': `\z`,
	'K': ``, 'E': ``,
}

// translateEscape translates an escape sequence outside a class.
func (t *regexTranslator) translateEscape() error {
	s := t.src[t.pos:]
	if len(s) < 2 {
		return errors.New(`\ at end of pattern`)
	}
	c := s[1]
	if text, ok := escapeTranslations[c]; ok {
		if text != "" {
			t.emitAtom(text)
		}
		t.pos += 2
		return nil
	}
	switch c {
	case 'Z':
		t.emitEndAnchor()
		t.pos += 2
		return nil
	case 'G':
		t.requireBacktracking(`\G`)
		t.emitAtom(`\G`)
		t.pos += 2
		return nil
	case 'Q':
		t.translateQuoted(s[2:])
		return nil
	case 'p', 'P':
		n := unicodePropertyLength(s)
		t.emitAtom(s[:n])
		t.pos += n
		return nil
	}
	if to, n := parseBackreference(s, t.numGroups); n > 0 {
		return t.translateBackreference(to, n)
	}
	text, n, err := t.translateCharEscape(s)
	if err != nil {
		return err
	}
	t.emitAtom(text)
	t.pos += n
	return nil
}

// translateQuoted translates the rest of \Q…\E.
func (t *regexTranslator) translateQuoted(s string) {
	text, _, ended := strings.Cut(s, `\E`)
	t.pos += 2 + len(text)
	if ended {
		t.pos += 2
	}
	for text != "" {
		char, n := t.translateLiteral(text)
		if n == 1 && char == text[:1] && !isWordChar(char[0]) {
			char = `\` + char
		}
		t.emitAtom(char)
		text = text[n:]
	}
}

func isWordChar(c byte) bool {
	return c == '_' || ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z')
}

// unicodePropertyLength returns the length of the \pL or \p{Greek} at the start of s.
func unicodePropertyLength(s string) int {
	if len(s) > 2 && s[2] == '{' {
		if end := strings.IndexByte(s, '}'); end > 0 {
			return end + 1
		}
	}
	return min(3, len(s))
}

// parseBackreference parses a backreference at the start of s and returns its target group and its length n, which is 0
// if there is none. A number of 10 or more is a backreference only if there are that many groups.
func parseBackreference(s string, groups int) (to string, n int) {
	if s[1] == 'k' || s[1] == 'g' {
		if len(s) < 3 {
			return "", 0
		}
		for _, pair := range [...]string{"{}", "<>", "''"} {
			if s[2] != pair[0] {
				continue
			}
			if end := strings.IndexByte(s[3:], pair[1]); end >= 0 {
				return s[3 : 3+end], 3 + end + 1
			}
		}
		if s[1] == 'k' {
			return "", 0
		}
		digits := countDigits(strings.TrimPrefix(s[2:], "-"))
		end := len(s) - len(strings.TrimPrefix(s[2:], "-")) + digits
		return s[2:end], end
	}
	digits := countDigits(s[1:])
	if digits == 0 || s[1] == '0' {
		return "", 0
	}
	if v, err := strconv.Atoi(s[1 : 1+digits]); err == nil && (v < 10 || v <= groups) {
		return s[1 : 1+digits], 1 + digits
	}
	return "", 0
}

func countDigits(s string) int {
	return len(s) - len(strings.TrimLeft(s, "0123456789"))
}

// translateCharEscape translates a single-character escape; n is its length in the source.
func (t *regexTranslator) translateCharEscape(s string) (text string, n int, err error) {
	c := s[1]
	switch {
	case strings.IndexByte("nrtfa", c) >= 0:
		return s[:2], 2, nil
	case c == 'e':
		return `\x1b`, 2, nil
	case c == 'c' && len(s) > 2:
		return t.escapeCodePoint(uint64(ascii.ToUpper(s[2:3])[0]^0x40), 3)
	case c == 'x':
		return t.translateHexEscape(s)
	case '0' <= c && c <= '7':
		n := 1
		for n < len(s) && n < 4 && '0' <= s[n] && s[n] <= '7' {
			n++
		}
		v, _ := strconv.ParseUint(s[1:n], 8, 16)
		return t.escapeCodePoint(v, n)
	case c == '_' || c >= utf8.RuneSelf:
		text, n = t.translateLiteral(s[1:])
		return text, 1 + n, nil
	case isWordChar(c):
		return "", 0, fmt.Errorf(`unrecognized character follows \ in %q`, s)
	}
	return s[:2], 2, nil
}

// translateHexEscape translates \xhh and \x{hhh}.
func (t *regexTranslator) translateHexEscape(s string) (text string, n int, err error) {
	digits := ""
	n = 2
	if strings.HasPrefix(s[2:], "{") {
		end := strings.IndexByte(s, '}')
		if end < 0 {
			return "", 0, errors.New(`missing } after \x{`)
		}
		digits = s[3:end]
		n = end + 1
	} else {
		for n < len(s) && n < 4 && strings.IndexByte("0123456789abcdefABCDEF", s[n]) >= 0 {
			n++
		}
		digits = s[2:n]
	}
	if digits == "" {
		digits = "0"
	}
	v, err := strconv.ParseUint(digits, 16, 32)
	if err != nil || v > utf8.MaxRune || (v > 0xff && !t.utf8Mode) {
		return "", 0, fmt.Errorf(`character code point value in \x{} is too large in %q`, s)
	}
	return t.escapeCodePoint(v, n)
}

// escapeCodePoint returns the regex escape for v, which is a code point in UTF-8 mode and a byte otherwise. n, the
// length of the original PCRE escape, is passed through for the caller to return.
func (t *regexTranslator) escapeCodePoint(v uint64, n int) (string, int, error) {
	if t.utf8Mode {
		return t.escapeRune(rune(v)), n, nil
	}
	return t.escapeRune(byteToRune(byte(v))), n, nil
}
