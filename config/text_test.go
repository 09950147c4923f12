package config

import (
	"strings"
	"testing"
)

// A lookalike character in pasted text is reported as the cause, with its line.
func TestLookalikeCharacters(t *testing.T) {
	t.Parallel()
	const good = "http {\n    server {\n        listen 80;\n    }\n}\n"
	for _, c := range []struct{ name, text, want string }{
		{"byte-order mark", "\ufeff" + good, ""},
		{"CRLF", "http {\r\n# a comment\r\nserver {\r\nlisten 80;\r\n}\r\n}\r\n", ""},
		{"UTF-16", "\xff\xfe" + strings.Join(strings.Split(good, ""), "\x00") + "\x00", ""},
		{"UTF-16 without a mark", "h\x00t\x00;\x00", "error: \"h\\x00t\\x00\" contains a NUL character (U+0000), save the file as UTF-8 in weir.conf:1\n"},
		{"ASCII after UTF-16", "\xff\xfe#\x00" + "\n" + good,
			"error: the file begins in UTF-16 and continues in ASCII; save all of it as UTF-8 in weir.conf:1\n"},
		{"Latin-1 is free", "http { server { root /srv/gr\xf6\xdfe; } }", ""},
		{"two files in one", good + "\ufeffevents {}", "error: \"\\ufeffevents\" contains a byte-order mark (U+FEFF), remove it in weir.conf:6\n"},
		{"no-break space", "http {\nserver {\nlisten\u00a080;\n}\n}",
			"error: \"listen\\u00a080\" contains a no-break space (U+00A0) instead of a regular space in weir.conf:3\n"},
		{"indented by them", "http {\n\u00a0server {\nlisten 80;\n}\n}",
			"error: \"\\u00a0server\" contains a no-break space (U+00A0) instead of a regular space in weir.conf:2\n"},
		{"in a name", "http { server { server_name a\u00a0; } }",
			"\"a\\u00a0\" contains a no-break space (U+00A0) instead of a regular space in weir.conf:1\n"},
		{"zero-width space", "http {\n\u200bserver { } }", "error: \"\\u200bserver\" contains a zero-width space (U+200B), remove it in weir.conf:2\n"},
		{"typographic quotes", "http { server {\nadd_header A “b\nc”;\n} }",
			"error: \"“b\" contains a typographic quote (U+201C) instead of \" or ' in weir.conf:2\n"},
		{"a closing one", "http { server { return 200 \"a”;\n# it’s\n} }",
			"error: \"a”;\" contains a typographic quote (U+201D) instead of \" or ' in weir.conf:1\n"},
		{"after a quote", "http { server { return 200 \"a\"”; } }", "error: \"”\" contains a typographic quote (U+201D) instead of \" or ' in weir.conf:1\n"},
		{"full-width", "http { server {\nlisten 80；\nserver_name a;\n} }",
			"error: \"80；\" contains a full-width character (U+FF1B) instead of \";\" in weir.conf:2\n"},
		{"Markdown", "```nginx\n" + good + "```\n", "error: \"```nginx\" is a Markdown code fence, remove it in weir.conf:1\n" +
			"error: \"```\" is a Markdown code fence, remove it in weir.conf:7\n"},
		{"colours of a terminal", "http {\nserver { \x1b[32mlisten\x1b[0m 80; } }",
			"error: \"\\x1b[32mlisten\\x1b[0m\" contains a control character (U+001B), remove it in weir.conf:2\n"},
		{"CR alone", "http {\r# a comment\rserver {\rlistn 80; } }", "error: unknown directive \"listn\" in weir.conf:4 (did you mean \"listen\"?)\n"},
		{"quoted text is free", "http { server { return 200 \"“a” b\u00a0c\"; } }", ""},
		{"other letters are free", "http { server { root /srv/größe/文件; } }", ""},
		{"in a map", "http { map $uri $a {\n/x\u00a0y;\n} server { } }",
			"error: \"/x\\u00a0y\" contains a no-break space (U+00A0) instead of a regular space in weir.conf:2\n"},
	} {
		if got := formatDiagnostics(map[string]string{testMain: c.text}); got != c.want {
			t.Errorf("%s:\ngot  %swant %s", c.name, got, c.want)
		}
	}
	got := formatDiagnostics(map[string]string{testMain: "http {\ninclude a.inc; upstream u { zone u 1m; state u.state; } }",
		"/etc/weir/a.inc": "\ufeffserver { }\nlisten\u00a080;", "/etc/weir/u.state": "\ufeffserver a;"})
	if want := "error: \"listen\\u00a080\" contains a no-break space (U+00A0) instead of a regular space in a.inc:2\n"; got != want {
		t.Errorf("other files:\ngot  %swant %s", got, want)
	}
}
