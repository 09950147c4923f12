package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// Validation continues after an error to find further errors. No missing or wrong word may break that.
func TestBrokenConfigurations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	files, err := filepath.Glob("testdata/*.conf")
	if err != nil || len(files) == 0 {
		t.Fatal(err)
	}
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		input, _, _ := strings.Cut(string(raw), "\n----\n")
		files := splitFiles(input)
		words := strings.Fields(files[testMain])
		for i, word := range words {
			end := word[len(strings.TrimRight(word, ";{}")):] // keep the directive's terminator
			words[i] = []string{"", "$x"}[i%2] + end
			files[testMain] = strings.Join(words, " ")
			if cfg, err := Load(testOptions(files)); err == nil && cfg == nil {
				t.Errorf("%s: neither a model nor an error", files[testMain])
			}
			words[i] = word
		}
	}
}
