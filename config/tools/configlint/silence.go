package configlint

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/suggest"
)

// invalidCommentRule names the findings about comments. It cannot be silenced.
const invalidCommentRule = "invalid-comment"

// lintComment matches a comment that is meant for the linter, also after another comment on its line.
var lintComment = regexp.MustCompile(`(?i)(?:^|#)\s*weir(?:-lint\b\s*:?|[ _]lint:)(.*)`)

// scope is the position of a directive, linked to those of the blocks around it.
type scope struct {
	pos   config.Pos
	outer *scope
}

func (l *linter) isSilenced(s *scope) bool {
	return s != nil && (l.silenced[ruleAt{l.rule, s.pos}] || l.isSilenced(s.outer))
}

// readComments records the comments of the form "weir-lint: ignore RULE, ... -- REASON", and reports the invalid ones.
func (l *linter) readComments(files []config.File) {
	l.rule = invalidCommentRule
	var names []string
	for _, r := range rules() {
		names = append(names, r.name)
	}
	hasDirective := map[config.Pos]bool{}
	for _, d := range l.directives {
		hasDirective[d.Pos] = true
	}
	for _, m := range l.http.Maps {
		for _, e := range m.Entries {
			hasDirective[e.Pos] = true
		}
	}
	for _, f := range files {
		for _, c := range f.Comments() {
			m := lintComment.FindStringSubmatch(c.Text)
			switch {
			case m == nil:
			case hasDirective[c.Subject]:
				l.readComment(c, m[1], names)
			default:
				l.report(nil, c.Pos, "the comment applies to no directive", `move it above a directive or block other than "include"`)
			}
		}
	}
}

func (l *linter) readComment(c config.Comment, text string, ruleNames []string) {
	text, _, _ = strings.Cut(text, "--")
	words := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(words) < 2 || words[0] != "ignore" {
		l.report(nil, c.Pos, "the comment silences nothing", `write "# weir-lint: ignore RULE"`)
		return
	}
	for _, name := range words[1:] {
		if slices.Contains(ruleNames, name) {
			l.silenced[ruleAt{name, c.Subject}] = true
			continue
		}
		fix := `use the name that ends a finding, and put "--" before a reason`
		if closest := suggest.Closest(name, ruleNames); closest != "" {
			fix = fmt.Sprintf("write %q", closest)
		}
		l.report(nil, c.Pos, fmt.Sprintf("unknown rule %.60q", name), fix)
	}
}
