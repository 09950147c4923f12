package bundle

import "testing"

func TestDiffNamesLineEnds(t *testing.T) {
	for _, tc := range []struct {
		after, want string
		hidden      bool
	}{
		{"a;\r\nb;\r\n", "\\ only the line ends differ: LF before, CRLF after\n", false},
		{"a;\r\nb;\n", "\\ only the line ends differ: LF before, mixed after\n", true},
		{"a;\r\nc;\r\n", "@@ -1,2 +1,2 @@\n a;\n-b;\n+c;\n\\ the line ends differ too: LF before, CRLF after\n", false},
		{"a;\r\nc;\r\n", "", true},
	} {
		with := func(text string) *Bundle {
			return &Bundle{Files: []File{{Name: "a", Data: []byte(text), Hidden: tc.hidden}}}
		}
		if got := Diff(with("a;\nb;\n"), with(tc.after)); len(got) != 1 || got[0].Diff != tc.want {
			t.Errorf("%q: got %+v, want %q", tc.after, got, tc.want)
		}
	}
}
