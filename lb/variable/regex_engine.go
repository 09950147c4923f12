package variable

import (
	"sync"
	"unicode/utf8"

	"github.com/dlclark/regexp2"
)

// Both engines know characters, while PCRE counts bytes unless an expression
// begins with (*UTF8). Each byte above 0x7f therefore stands before them, in
// patterns and in subjects, as a character of its own that has no case.
func byteRune(c byte) rune {
	if c < utf8.RuneSelf {
		return rune(c)
	}
	return 0xe000 + rune(c) // for private use
}

func isASCII(b []byte) bool {
	for _, c := range b {
		if c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// widen writes a subject in the characters of byteRune; it goes back to widened.
func widen(subject []byte) *[]byte {
	buf := widened.Get().(*[]byte)
	wide := (*buf)[:0]
	for _, c := range subject {
		wide = utf8.AppendRune(wide, byteRune(c))
	}
	*buf = wide
	return buf
}

var widened = sync.Pool{New: func() any { return new([]byte) }}

// backtracker is the engine for what a linear one cannot express. It works on
// runes.
type backtracker struct {
	engine *regexp2.Regexp
	utf    bool
	runes  sync.Pool
}

func newBacktracker(tr *translation, noCase bool) (*backtracker, error) {
	options := regexp2.RegexOptions(regexp2.RE2)
	if noCase {
		options |= regexp2.IgnoreCase
	}
	engine, err := regexp2.Compile(tr.text, options)
	if err != nil {
		return nil, err
	}
	engine.MatchTimeout = matchLimit
	return &backtracker{engine: engine, utf: tr.utf}, nil
}

// appendRunes writes a subject as the engine reads it.
func (b *backtracker) appendRunes(dst []rune, subject []byte) []rune {
	if b.utf {
		return append(dst, []rune(string(subject))...)
	}
	for _, c := range subject {
		dst = append(dst, byteRune(c))
	}
	return dst
}

func (b *backtracker) find(subject []byte) (pairs []int, finished bool) {
	buf, _ := b.runes.Get().(*[]rune)
	if buf == nil {
		buf = new([]rune)
	}
	defer b.runes.Put(buf)
	*buf = b.appendRunes((*buf)[:0], subject)
	m, err := b.engine.FindRunesMatch(*buf)
	if err != nil {
		// The limit is wall-clock time, which a trivial match also exceeds if the process is paused in it.
		m, err = b.engine.FindRunesMatch(*buf)
	}
	if err != nil || m == nil {
		return nil, err == nil
	}
	pairs = make([]int, 0, 2*m.GroupCount())
	for _, g := range m.Groups() {
		if len(g.Captures) == 0 {
			pairs = append(pairs, -1, -1)
			continue
		}
		pairs = append(pairs, b.offset(subject, g.Index), b.offset(subject, g.Index+g.Length))
	}
	return pairs, true
}

// offset tells where in the subject the n-th rune begins.
func (b *backtracker) offset(subject []byte, n int) int {
	if !b.utf {
		return n
	}
	at := 0
	for range n {
		_, size := utf8.DecodeRune(subject[at:]) // an invalid byte is one rune
		at += size
	}
	return at
}
