package filter

import (
	"testing"

	"github.com/weir-lb/weir/config"
)

// writeAll passes a body through a rewriter in chunks of n bytes.
func writeAll(t *testing.T, rw bodyRewriter, body string, n int) string {
	t.Helper()
	var got []byte
	var err error
	for i := 0; i < len(body) && err == nil; i += n {
		got, err = rw.write(got, []byte(body[i:min(i+n, len(body))]))
	}
	if err == nil {
		got, err = rw.end(got)
	}
	if err != nil {
		t.Errorf("%q: %v", body, err)
	}
	return string(got)
}

func TestRecode(t *testing.T) {
	t.Parallel()
	cyrillic := &config.CharsetMap{From: "koi8-r", To: "utf-8", Reverse: map[rune]byte{'ю': 0xc0, 'а': 0xc1}}
	single := &config.CharsetMap{From: "koi8-r", To: "windows-1251", Reverse: map[rune]byte{'a': 'a', 0xfe: 0xc0}}
	for _, m := range []*config.CharsetMap{cyrillic, single} {
		for i := range m.Forward {
			m.Forward[i] = '?'
		}
		m.Forward['a'] = 'a'
	}
	cyrillic.Forward[0xc0] = 'ю'
	cyrillic.Forward[0xc1] = 'а'
	single.Forward[0xc0] = 0xfe
	for _, tt := range []struct {
		name     string
		by       func() bodyRewriter
		in, want string
	}{
		{"to UTF-8", func() bodyRewriter { return (*charsetMapRecoder)(cyrillic) }, "a\xc0\xc1\xc2", "aюа?"},
		{
			"from UTF-8",
			func() bodyRewriter { return &fromUTF8Recoder{runeToByte: cyrillic.Reverse} },
			"aю€😀\xffа\xe2\x82x\xe2\xe2\x82",
			"a\xc0&#8364;&#128512;?\xc1??x?",
		},
		{"bytes", func() bodyRewriter { return (*charsetMapRecoder)(single) }, "a\xc0\xc1", "a\xfe?"},
		{"bytes back", func() bodyRewriter { return (*reverseCharsetMapRecoder)(single) }, "a\xfe\xc1", "a\xc0?"},
	} {
		for _, n := range []int{1, 2, 3, len(tt.in)} {
			if got := writeAll(t, tt.by(), tt.in, n); got != tt.want {
				t.Errorf("%s in chunks of %d: got %q, want %q", tt.name, n, got, tt.want)
			}
		}
	}
}
