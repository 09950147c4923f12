package resolvconf

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestSearch(t *testing.T) {
	file := filepath.Join(t.TempDir(), "resolv.conf")
	for text, want := range map[string]string{
		"": "[] 1",
		"domain old\nsearch a.test b.test # c.test\n; search x\noptions timeout:2 ndots:5\n": "[a.test b.test] 5",
		"search a.test\noptions ndots:-1": "[a.test] 1",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Search(file)); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
