package config

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// maxWordLen is the size of nginx's read buffer. A longer word is an error in nginx, and here too, because the cause is
// nearly always a missing quote.
const maxWordLen = 4096

// directiveTerminator is the token that ended a sequence of words.
type directiveTerminator uint8

const (
	endSemicolon  directiveTerminator = ';' // ends a simple directive
	endOpenBrace  directiveTerminator = '{' // starts the body of a block directive
	endCloseBrace directiveTerminator = '}' // closes the enclosing block; no words precede it
	endFile       directiveTerminator = 0   // end of the input; no words precede it
)

// lexer splits the text of one file into directives, each a list of words.
type lexer struct {
	fileName           string
	text               []byte
	offset             int
	line               int // current line number; 0 for directives from the command line
	words              []string
	isRepeated         bool           // the text has been parsed before, for another include
	firstLookalikeChar *lookalikeChar // first invisible or confusable character outside quotes since the last call to next
}

func newLexer(file string, text []byte) *lexer {
	return &lexer{fileName: file, text: text, line: 1}
}

func (l *lexer) position() Pos { return Pos{l.fileName, l.line} }

// next reads the words up to the next ";", "{", "}" or the end of the text.
// The words are valid until the next call.
func (l *lexer) next() ([]string, directiveTerminator, error) {
	l.words = l.words[:0]
	l.firstLookalikeChar = nil
	for {
		l.skipSpace()
		if l.offset >= len(l.text) {
			if len(l.words) > 0 {
				return nil, 0, l.unexpectedEOF()
			}
			return nil, endFile, nil
		}
		switch c := l.text[l.offset]; c {
		case ';', '{', '}':
			l.offset++
			if (c == '}') == (len(l.words) > 0) {
				return nil, 0, l.position().Errorf("unexpected %q", string(c))
			}
			return l.words, directiveTerminator(c), nil
		case '"', '\'':
			if err := l.scanQuoted(c); err != nil {
				return nil, 0, err
			}
		default:
			if err := l.scanUnquoted(); err != nil {
				return nil, 0, err
			}
		}
	}
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

// skipSpace skips white space and comments. A comment can begin only where a word could.
func (l *lexer) skipSpace() {
	for l.offset < len(l.text) {
		switch c := l.text[l.offset]; {
		case c == '\n':
			l.incrementLine()
		case isSpace(c):
		case c == '#':
			n := bytes.IndexByte(l.text[l.offset:], '\n')
			if n < 0 {
				l.offset = len(l.text)
				return
			}
			l.offset += n
			continue
		default:
			return
		}
		l.offset++
	}
}

func (l *lexer) incrementLine() {
	if l.line > 0 {
		l.line++
	}
}

// scanQuoted scans a word that begins with the quote q. The closing quote must be followed by a valid word delimiter.
func (l *lexer) scanQuoted(q byte) error {
	startLine := l.line
	l.offset++
	start := l.offset
	for l.offset < len(l.text) {
		switch l.text[l.offset] {
		case q:
			l.words = append(l.words, unescape(l.text[start:l.offset]))
			l.offset++
			return l.checkCharAfterClosingQuote()
		case '\\':
			l.skipEscape()
		case '\n':
			l.incrementLine()
		}
		l.offset++
		if l.offset-start >= maxWordLen {
			l.recordLookalikeChar(startLine, start)
			return Pos{l.fileName, startLine}.Errorf("too long parameter, probably missing terminating %q character", string(q))
		}
	}
	l.recordLookalikeChar(startLine, start)
	return l.unexpectedEOF()
}

// recordLookalikeChar records the first invisible or confusable character, such as a curly quote, in the word just scanned.
// The word began at offset start on the given line.
func (l *lexer) recordLookalikeChar(line, start int) {
	if l.firstLookalikeChar == nil {
		l.firstLookalikeChar = findLookalike(Pos{l.fileName, line}, l.text[start:l.offset])
	}
}

func (l *lexer) checkCharAfterClosingQuote() error {
	if l.offset >= len(l.text) {
		return l.unexpectedEOF()
	}
	if c := l.text[l.offset]; c == ';' || c == '{' || c == ')' || isSpace(c) {
		return nil
	}
	_, size := utf8.DecodeRune(l.text[l.offset:])
	l.offset += size
	l.recordLookalikeChar(l.line, l.offset-size)
	return l.position().Errorf("unexpected \"%s\"", l.text[l.offset-size:l.offset])
}

// scanUnquoted scans an unquoted word. An opening brace directly after a dollar sign is part of the word, to allow
// ${name}.
func (l *lexer) scanUnquoted() error {
	start := l.offset
	startLine := l.line
	dollar := false
	plain := l.text[l.offset] != '`'
	l.offset += ordinaryPrefixLen(l.text[start:min(start+maxWordLen-1, len(l.text))])
	for l.offset < len(l.text) {
		c := l.text[l.offset]
		switch {
		case c == '{' && dollar:
		case isSpace(c) || c == ';' || c == '{':
			l.words = append(l.words, unescape(l.text[start:l.offset]))
			if !plain {
				l.recordLookalikeChar(startLine, start)
			}
			return nil
		default:
			dollar = c == '$'
			plain = plain && c < 0x7f && c >= ' '
			if c == '\\' {
				l.skipEscape()
			}
		}
		l.offset++
		if l.offset-start >= maxWordLen {
			return Pos{l.fileName, startLine}.Errorf("too long parameter \"%s...\" started", l.text[start:start+10])
		}
	}
	l.recordLookalikeChar(startLine, start)
	return l.unexpectedEOF()
}

// ordinaryPrefixLen returns the number of leading bytes that need no attention in an unquoted word. Most words have no others,
// and scanning words is a tenth of a reload.
func ordinaryPrefixLen(text []byte) int {
	for i, c := range text {
		isSpecial := c == ';' || c == '\\'
		if c <= '$' || c >= '{' || isSpecial {
			return i
		}
	}
	return len(text)
}

// skipEscape skips a backslash. The caller then skips the escaped byte without interpreting it.
func (l *lexer) skipEscape() {
	if l.offset+1 < len(l.text) {
		l.offset++
		if l.text[l.offset] == '\n' {
			l.incrementLine()
		}
	}
}

func (l *lexer) unexpectedEOF() error {
	if l.line == 0 {
		return l.position().Errorf(`unexpected end of parameter, expecting ";"`)
	}
	return l.position().Errorf(`unexpected end of file, expecting ";" or "}"`)
}

// unescape resolves the escapes of a word. Only quotes, the backslash itself
// and \t, \r, \n are escapes; every other backslash stays, so that regular
// expressions can be written without quotes.
func unescape(word []byte) string {
	const escapeChars, unescapedChars = `"'\trn`, "\"'\\\t\r\n"
	if bytes.IndexByte(word, '\\') < 0 {
		return string(word)
	}
	out := make([]byte, 0, len(word))
	for i := 0; i < len(word); i++ {
		c := word[i]
		if c == '\\' && i+1 < len(word) {
			if k := strings.IndexByte(escapeChars, word[i+1]); k >= 0 {
				c = unescapedChars[k]
				i++
			}
		}
		out = append(out, c)
	}
	return string(out)
}
