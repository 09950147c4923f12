package jsonrename

import (
	"bytes"
	"encoding/json"
)

// scanner reads valid JSON in one pass. A json.Decoder would read a value once for each level that it is nested in, and the
// responses of other nodes can have megabytes.
type scanner struct{ text []byte }

const space = " \t\r\n"

// consume skips the punctuation c if it comes next, and reports whether it did.
func (s *scanner) consume(c byte) bool {
	s.text = bytes.TrimLeft(s.text, space)
	found := len(s.text) > 0 && s.text[0] == c
	if found {
		s.text = s.text[1:]
	}
	return found
}

// value returns the text of the next value or member name.
func (s *scanner) value() []byte {
	text := bytes.TrimLeft(s.text, space)
	end := valueLength(text)
	s.text = text[end:]
	return text[:end]
}

// valueLength returns the position of the punctuation that follows the first value of text.
func valueLength(text []byte) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i = closingQuote(text, i)
			if depth == 0 {
				return i + 1
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return i
			}
			depth--
		case ',':
			if depth == 0 {
				return i
			}
		}
	}
	return len(text)
}

// closingQuote returns the position of the quote that ends the string which starts at position start.
func closingQuote(text []byte, start int) int {
	i := start + 1
	for text[i] != '"' {
		if text[i] == '\\' {
			i++
		}
		i++
	}
	return i
}

func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // cannot fail: the string is valid JSON
	return text
}
