package variable

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

func TestLargeRepetitionsAreNotExpanded(t *testing.T) {
	t.Parallel()
	for pattern, wantBacktracking := range map[string]bool{
		`^[a-z]{1,1000}$`:                  false,
		`^(\w{1,63}\.){0,8}a+$`:            false,
		strings.Repeat("a{0,1000}", 400):   true,
		`(?:bcdefghijklmnopqrs|a){1,1000}`: true,
	} {
		x, err := CompileRegex(nil, config.Regex{Pattern: pattern})
		if err != nil {
			t.Fatal(err)
		}
		if _, got := x.UsesBacktracking(); got != wantBacktracking {
			t.Errorf("%.30s: backtracking is %v", pattern, got)
		}
	}
}
