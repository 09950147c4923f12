package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-lb/weir/internal/ascii"
)

// NormalizeFileText normalizes the text of a file: it removes a UTF-8 byte-order mark and converts CR-only line endings to LF.
// It returns an error for UTF-16. Every text file that a configuration names goes through it.
func NormalizeFileText(text []byte) ([]byte, error) {
	if isUTF16(text) {
		return nil, errors.New("file is encoded in UTF-16, save it as UTF-8")
	}
	if bytes.IndexByte(text, '\n') < 0 { // classic Mac OS ends lines with CR alone
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return bytes.TrimPrefix(text, []byte("\ufeff")), nil
}

// lookalikeChar is a character that is invisible or resembles configuration syntax but has no meaning. It typically comes
// from text pasted from a web page or word processor.
type lookalikeChar struct {
	pos         Pos
	description string // describes the character and the word that contains it
}

func (s *lookalikeChar) toError() *Error { return s.pos.Errorf("%s", s.description) }

// findLookalike returns the first lookalike character in the first line of a word or of unterminated quoted text, or
// nil.
func findLookalike(at Pos, word []byte) *lookalikeChar {
	word, _, _ = bytes.Cut(word, []byte("\n"))
	if bytes.HasPrefix(word, []byte("```")) {
		return &lookalikeChar{at, strconv.Quote(string(word)) + " is a Markdown code fence, remove it"}
	}
	for i := 0; i < len(word); {
		r, size := utf8.DecodeRune(word[i:])
		if size == 1 && r == utf8.RuneError {
			r = decodeWindows1252(word[i])
		}
		i += size
		if name, instead := describeLookalike(r); name != "" {
			return &lookalikeChar{at, fmt.Sprintf("%.60s contains %s (U+%04X)%s", strconv.Quote(string(word)), name, r, instead)}
		}
	}
	return nil
}

// decodeWindows1252 decodes the Windows-1252 characters that describeLookalike recognizes.
func decodeWindows1252(c byte) rune {
	switch c {
	case 0x91, 0x92:
		return '‘' + rune(c-0x91)
	case 0x93, 0x94:
		return '“' + rune(c-0x93)
	case 0xa0:
		return '\u00a0'
	}
	return utf8.RuneError
}

// describeLookalike returns the name of a lookalike character and a hint about what was intended. Both are empty for
// other characters.
func describeLookalike(r rune) (name, instead string) {
	const hintUseSpace, hintRemove = " instead of a regular space", ", remove it"
	switch {
	case r < ' ' && r != '\t' && r != '\r', r == 0x7f:
		return "a control character", hintRemove
	case r < 0x80:
	case r == 0xa0, r == 0x202f:
		return "a no-break space", hintUseSpace
	case r >= 0x2000 && r <= 0x200a, r == 0x2028, r == 0x2029, r == 0x205f, r == 0x3000:
		return "a typographic space", hintUseSpace
	case r == 0x200b:
		return "a zero-width space", hintRemove
	case r == 0xad, r == 0x200e, r == 0x200f, r >= 0x202a && r <= 0x202e, r >= 0x2060 && r <= 0x2064:
		return "an invisible character", hintRemove
	case r == 0xfeff:
		return "a byte-order mark", hintRemove
	case r >= 0x2018 && r <= 0x201f, r == '«', r == '»', r == '＂', r == '＇':
		return "a typographic quote", ` instead of " or '`
	case strings.ContainsRune("；｛｝＃", r):
		return "a full-width character", ` instead of "` + string(r-0xfee0) + `"`
	}
	return "", ""
}

// reportLookalikes replaces each error caused by an invisible or confusable character, such as a curly quote, with one
// that names the character. Other such characters become warnings, because the text is not parsed the way it looks.
func (c *Config) reportLookalikes(lookalikes map[Pos]*lookalikeChar) {
	reported := map[*lookalikeChar]bool{}
	for i, e := range c.Errors {
		if s := lookalikes[e.position()]; s != nil {
			c.Errors[i] = s.toError()
			reported[s] = true
		}
	}
	for _, s := range lookalikes {
		if !reported[s] {
			c.Warnings = append(c.Warnings, Warning{Pos: s.pos, Msg: s.description})
		}
	}
}

// NormalizeJSON returns text without a byte-order mark if it is one valid JSON value. Otherwise the error names the
// position and the cause.
func NormalizeJSON(text []byte) ([]byte, error) {
	text, err := NormalizeFileText(text)
	switch {
	case err != nil:
		return nil, err
	case json.Valid(text):
		return text, nil
	case len(ascii.TrimSpace(text)) == 0:
		return nil, errors.New("expected a JSON value, got empty input")
	}
	err = json.Unmarshal(text, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:syntax.Offset-1]
		line := 1 + bytes.Count(before, []byte("\n"))
		column := len(before) - bytes.LastIndexByte(before, '\n')
		err = fmt.Errorf("line %d, column %d: %w", line, column, err)
	}
	return nil, err
}

// isUTF16 reports whether text starts with a UTF-16 byte-order mark, or with an ASCII character in UTF-16.
func isUTF16(text []byte) bool {
	if len(text) < 2 {
		return false
	}
	start := string(text[:2])
	return start == "\xff\xfe" || start == "\xfe\xff" || (text[0] == 0) != (text[1] == 0)
}
