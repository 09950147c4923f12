package bundle

import (
	"slices"
	"strings"
	"testing"
)

func inUTF16(ascii string) string {
	return "\xff\xfe" + strings.Join(strings.Split(ascii, ""), "\x00") + "\x00"
}

func bundleOfText(text string) *Bundle {
	return &Bundle{Dir: "/etc/weir", Main: "a", Files: []File{{Name: "a", Data: []byte(text)}}}
}

func TestFileInUTF16IsReadLikeItsText(t *testing.T) {
	t.Parallel()
	const text = "proxy_set_header A $secret_a;\r\nroot /etc/weir/html;\r\n"
	b := bundleOfText(inUTF16(text))
	if got := b.SecretNames(); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the secrets are %q", got)
	}
	if !b.mayDependOnDir(b.Files[0]) {
		t.Error("the directory in the file was not found")
	}
	if got := Diff(bundleOfText(text), b)[0].Diff; got != "\\ only the encoding or the byte-order mark differs\n" {
		t.Errorf("the diff of the same text is %q", got)
	}
	got := Diff(bundleOfText(text+"gzip on;\r\n"), b)[0].Diff
	if strings.Count(got, "\n-") != 1 || strings.Contains(got, "line ends") {
		t.Errorf("the diff of a removed line is %q", got)
	}
}
