package config

import (
	"bytes"
	"unicode/utf8"
)

// maxWordLen is the size of nginx's read buffer. A longer word is an error in nginx, and here too, because the cause is
// nearly always a missing quote.
const maxWordLen = 4096

// terminator is the token that ended a sequence of words.
type terminator uint8

const (
	endSemicolon terminator = iota // ";": a simple directive
	endOpen                        // "{": a block directive
	endClose                       // "}": the end of the enclosing block, without words
	endFile                        // end of the text, without words
)

// lexer splits the text of one file into directives, each a list of words.
type lexer struct {
	file      string
	text      []byte
	pos       int
	line      int // 0 for command-line directives
	words     []string
	lookalike *lookalike // first lookalike character outside quotes since the last call to next
}

func newLexer(file string, text []byte) *lexer {
	return &lexer{file: file, text: text, line: 1}
}

func (l *lexer) position() Pos { return Pos{l.file, l.line} }

// next reads the words up to the next ";", "{", "}" or the end of the text.
// The words are valid until the next call.
func (l *lexer) next() ([]string, terminator, error) {
	l.words, l.lookalike = l.words[:0], nil
	for {
		l.skipSpace()
		if l.pos >= len(l.text) {
			if len(l.words) > 0 {
				return nil, 0, l.unexpectedEOF()
			}
			return nil, endFile, nil
		}
		switch c := l.text[l.pos]; c {
		case ';', '{', '}':
			l.pos++
			if (c == '}') == (len(l.words) > 0) {
				return nil, 0, l.position().Errorf("unexpected %q", string(c))
			}
			return l.words, terminatorOf(c), nil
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

func terminatorOf(c byte) terminator {
	switch c {
	case ';':
		return endSemicolon
	case '{':
		return endOpen
	}
	return endClose
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

// skipSpace skips white space and comments. A comment can begin only where a word could.
func (l *lexer) skipSpace() {
	for l.pos < len(l.text) {
		switch c := l.text[l.pos]; {
		case c == '\n':
			l.newline()
		case isSpace(c):
		case c == '#':
			n := bytes.IndexByte(l.text[l.pos:], '\n')
			if n < 0 {
				l.pos = len(l.text)
				return
			}
			l.pos += n
			continue
		default:
			return
		}
		l.pos++
	}
}

func (l *lexer) newline() {
	if l.line > 0 {
		l.line++
	}
}

// scanQuoted scans a word that begins with the quote q. The closing quote must be followed by a valid word delimiter.
func (l *lexer) scanQuoted(q byte) error {
	startLine := l.line
	l.pos++
	start := l.pos
	for l.pos < len(l.text) {
		switch l.text[l.pos] {
		case q:
			l.words = append(l.words, unescape(l.text[start:l.pos]))
			l.pos++
			return l.checkAfterQuote()
		case '\\':
			l.skipEscape()
		case '\n':
			l.newline()
		}
		l.pos++
		if l.pos-start >= maxWordLen {
			l.checkLookalike(startLine, start)
			return Pos{l.file, startLine}.Errorf("too long parameter, probably missing terminating %q character", string(q))
		}
	}
	l.checkLookalike(startLine, start)
	return l.unexpectedEOF()
}

// checkLookalike searches for a lookalike character in the text scanned since start, the offset of a word that began on
// the given line.
func (l *lexer) checkLookalike(line, start int) {
	if l.lookalike == nil {
		l.lookalike = findLookalike(Pos{l.file, line}, l.text[start:l.pos])
	}
}

func (l *lexer) checkAfterQuote() error {
	if l.pos >= len(l.text) {
		return l.unexpectedEOF()
	}
	switch c := l.text[l.pos]; c {
	case ';', '{', ')':
		return nil
	default:
		if isSpace(c) {
			return nil
		}
		_, size := utf8.DecodeRune(l.text[l.pos:])
		l.pos += size
		l.checkLookalike(l.line, l.pos-size)
		return l.position().Errorf("unexpected \"%s\"", l.text[l.pos-size:l.pos])
	}
}

// scanUnquoted scans an unquoted word. An opening brace directly after a dollar sign is part of the word, to allow
// ${name}.
func (l *lexer) scanUnquoted() error {
	start, startLine, dollar, plain := l.pos, l.line, false, l.text[l.pos] != '`'
	for l.pos < len(l.text) {
		c := l.text[l.pos]
		switch {
		case c == '{' && dollar:
		case isSpace(c) || c == ';' || c == '{':
			l.words = append(l.words, unescape(l.text[start:l.pos]))
			if !plain {
				l.checkLookalike(startLine, start)
			}
			return nil
		default:
			dollar = c == '$'
			plain = plain && c < 0x7f && c >= ' '
			if c == '\\' {
				l.skipEscape()
			}
		}
		l.pos++
		if l.pos-start >= maxWordLen {
			return Pos{l.file, startLine}.Errorf("too long parameter \"%s...\" started", l.text[start:start+10])
		}
	}
	l.checkLookalike(startLine, start)
	return l.unexpectedEOF()
}

// skipEscape skips a backslash. The caller then skips the escaped byte without interpreting it.
func (l *lexer) skipEscape() {
	if l.pos+1 < len(l.text) {
		l.pos++
		if l.text[l.pos] == '\n' {
			l.newline()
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
	if bytes.IndexByte(word, '\\') < 0 {
		return string(word)
	}
	out := make([]byte, 0, len(word))
	for i := 0; i < len(word); i++ {
		c := word[i]
		if c == '\\' && i+1 < len(word) {
			switch word[i+1] {
			case '"', '\'', '\\':
				i++
				c = word[i]
			case 't':
				i++
				c = '\t'
			case 'r':
				i++
				c = '\r'
			case 'n':
				i++
				c = '\n'
			}
		}
		out = append(out, c)
	}
	return string(out)
}
