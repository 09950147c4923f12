package filter

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func newSubstitutor(once bool, pairs ...string) *substitutor {
	w := &substitutor{replaceOnce: once}
	for i := 0; i < len(pairs); i += 2 {
		w.searchTerms = append(w.searchTerms, subSearchTerm{[]byte(pairs[i]), []byte(pairs[i+1])})
	}
	w.indexPatternFirstBytes()
	return w
}

func TestSubstitute(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		once     bool
		pairs    []string
		in, want string
	}{
		{false, []string{"ab", "x"}, "abAbaB ba a", "xxx ba a"},
		{true, []string{"ab", "x"}, "ababab", "xabab"},
		{true, []string{"ab", "x", "c", "y"}, "cabcab", "yxcab"},
		{false, []string{"aab", "x"}, "aaabaaab", "axax"},
		{false, []string{"abc", "x", "ab", "y"}, "ababcab", "yxy"},
		{false, []string{"ab", "y", "abc", "x"}, "ababcab", "yycy"},
		{false, []string{"<a>", ""}, "1<a>2<a", "12<a"},
		{false, []string{"a", "aa"}, "aaa", "aaaaaa"},
		{false, []string{"ümlaut", "x"}, "ümlaut Ümlaut", "x Ümlaut"},
	} {
		for n := 1; n <= len(tt.in); n++ {
			if got := writeAll(t, newSubstitutor(tt.once, tt.pairs...), tt.in, n); got != tt.want {
				t.Errorf("%q in %q in chunks of %d: got %q, want %q", tt.pairs, tt.in, n, got, tt.want)
			}
		}
	}
}

// A small alphabet produces many partial matches.
func TestSubstituteMatchesReplacer(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	text := func(n int) string {
		b := make([]byte, 1+r.IntN(n))
		for i := range b {
			b[i] = "ab"[r.IntN(2)]
		}
		return string(b)
	}
	for range 2000 {
		pairs := []string{text(4), "X", text(4), "Y"}
		in := text(40)
		want := strings.NewReplacer(pairs...).Replace(in)
		w := newSubstitutor(false, pairs...)
		if got := writeAll(t, w, in, 1+r.IntN(5)); got != want {
			t.Fatalf("%q in %q: got %q, want %q", pairs, in, got, want)
		}
	}
}

func BenchmarkSubstitute(b *testing.B) {
	page := []byte(strings.Repeat("<p>Some text with <b>marks</b> in it.</p>\n", 100))
	dst := make([]byte, 0, 2*len(page))
	b.SetBytes(int64(len(page)))
	b.ReportAllocs()
	w := newSubstitutor(false, "</head>", "<script></script></head>", "http://inside", "https://outside")
	for b.Loop() {
		if _, err := w.write(dst[:0], page); err != nil {
			b.Fatal(err)
		}
	}
}
