package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/weir-lb/weir/internal/ascii"
)

// DecodeText returns the text of a file without its byte-order mark. If that announces UTF-16, it converts the text to UTF-8; any other bytes
// stay as they are. Binary data must not pass through it, because it may begin like a mark.
func DecodeText(file []byte) []byte {
	if len(file) == 0 || file[0] < utf8.RuneSelf { // no mark begins with ASCII; a large file is decoded many times, so it is not copied
		return slices.Clip(file)
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // invalid UTF-16 becomes U+FFFD, so it cannot fail
	return text
}

// NormalizeFileText is DecodeText, and also converts CR-only line endings to LF. Every text file that a configuration names goes through it.
func NormalizeFileText(file []byte) []byte { return convertLoneCRs(DecodeText(file)) }

// CheckDecodedText returns an error if text, the result of NormalizeFileText, has lost the line end that file has. That happens to lines of
// ASCII that were appended to a file in UTF-16, which a comment or the end of a PEM block would otherwise hide.
func CheckDecodedText(file, text []byte) error {
	if bytes.HasSuffix(file, []byte("\n")) && !bytes.HasSuffix(text, []byte("\n")) {
		return errors.New("the file begins in UTF-16 and continues in ASCII; save all of it as UTF-8")
	}
	return nil
}

// convertLoneCRs converts a text whose lines end with CR alone, as in classic Mac OS. All offsets stay the same.
func convertLoneCRs(text []byte) []byte {
	if bytes.IndexByte(text, '\n') >= 0 {
		return text
	}
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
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
	for _, r := range string(word) {
		if name, instead := describeLookalike(r); name != "" {
			return &lookalikeChar{at, fmt.Sprintf("%.60s contains %s (U+%04X)%s", strconv.Quote(string(word)), name, r, instead)}
		}
	}
	return nil
}

// describeLookalike returns the name of a lookalike character and a hint about what was intended. Both are empty for
// other characters.
func describeLookalike(r rune) (name, instead string) {
	const hintUseSpace, hintRemove = " instead of a regular space", ", remove it"
	switch {
	case r == 0:
		return "a NUL character", ", save the file as UTF-8"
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

// NormalizeJSON returns the result of NormalizeFileText if it is one valid JSON value. Otherwise the error names the
// position and the cause.
func NormalizeJSON(text []byte) ([]byte, error) {
	text = NormalizeFileText(text)
	switch {
	case json.Valid(text):
		return text, nil
	case len(ascii.TrimSpace(text)) == 0:
		return nil, errors.New("expected a JSON value, got empty input")
	}
	err := json.Unmarshal(text, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:syntax.Offset-1]
		line := 1 + bytes.Count(before, []byte("\n"))
		column := len(before) - bytes.LastIndexByte(before, '\n')
		err = fmt.Errorf("line %d, column %d: %w", line, column, err)
	}
	return nil, err
}
