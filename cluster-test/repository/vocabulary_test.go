package repository

import (
	"go/ast"
	"regexp"
	"testing"
)

// checkNoRetiredWords keeps private vocabulary out of identifiers and comments. The list has only words with no
// technical meaning here.
func checkNoRetiredWords(t *testing.T, h repository) {
	retired := regexp.MustCompile(`(?i)\b(anew|patience|folders?|heirs?|elder|ailing|in force|in work|unless written|complains?|stor(y|ies))\b`)
	wordBoundary := regexp.MustCompile(`([a-z])([A-Z])`)
	for _, s := range h.files {
		check := func(n ast.Node, text string) {
			if word := retired.FindString(text); word != "" {
				t.Errorf("%s:%d: replace %q by the standard term", s.path, h.line(n), word)
			}
		}
		for _, group := range s.ast.Comments {
			check(group, group.Text())
		}
		seen := map[string]bool{}
		ast.Inspect(s.ast, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && !seen[id.Name] {
				seen[id.Name] = true
				check(id, wordBoundary.ReplaceAllString(id.Name, "$1 $2"))
			}
			return true
		})
	}
}
