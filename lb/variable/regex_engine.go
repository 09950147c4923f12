package variable

import (
	"sync"
	"unicode/utf8"

	"github.com/dlclark/regexp2"
)

// byteRune maps a byte to a rune. Both engines match characters, whereas PCRE matches bytes unless the pattern starts
// with (*UTF8). Each byte above 0x7f, in patterns and subjects alike, is therefore mapped to a distinct caseless
// character.
func byteRune(c byte) rune {
	if c < utf8.RuneSelf {
		return rune(c)
	}
	return 0xe000 + rune(c) // Unicode private use area
}

func isASCII(b []byte) bool {
	for _, c := range b {
		if c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// encodeByteRunes returns subject with byteRune applied to each byte. The caller returns the buffer to byteRunePool.
func encodeByteRunes(subject []byte) *[]byte {
	buf := byteRunePool.Get().(*[]byte)
	wide := (*buf)[:0]
	for _, c := range subject {
		wide = utf8.AppendRune(wide, byteRune(c))
	}
	*buf = wide
	return buf
}

var byteRunePool = sync.Pool{New: func() any { return new([]byte) }}

// backtracker runs the patterns that the linear engine does not support. It operates on runes.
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
	engine.MatchTimeout = matchTimeout
	return &backtracker{engine: engine, utf: tr.utf}, nil
}

// appendRunes converts subject to the engine's input form.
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
		// Retry once: the timeout is wall-clock time, so even a trivial match exceeds it if the process is paused.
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
		pairs = append(pairs, b.byteOffset(subject, g.Index), b.byteOffset(subject, g.Index+g.Length))
	}
	return pairs, true
}

// byteOffset returns the offset of the n-th rune in subject.
func (b *backtracker) byteOffset(subject []byte, n int) int {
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
