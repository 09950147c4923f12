// Package regexsample finds texts that match several regular expressions at once. It works on an approximation in Go's syntax, so the
// caller confirms each text with the engine that serves requests.
package regexsample

import (
	"regexp"
	"regexp/syntax"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/variable"
)

var lookaround = regexp.MustCompile(`\(\?<?[=!]((?:\\.|[^()\\]|\([^()]*\))*)\)`)

// Approximate parses an expression without its lookarounds. It returns nil if the rest is too large, or not in Go's syntax.
func Approximate(conf config.Regex) *syntax.Regexp {
	flags := syntax.Perl
	if conf.NoCase {
		flags |= syntax.FoldCase
	}
	const maxInstructions = 10_000
	tree, err := syntax.Parse(lookaround.ReplaceAllString(conf.Pattern, ""), flags)
	if err != nil || variable.RegexSize(conf.Pattern) > maxInstructions {
		return nil
	}
	return tree
}

// LookaroundsAsText returns an expression for texts that have what the lookarounds of conf test for. It returns conf if that has none.
func LookaroundsAsText(conf config.Regex) config.Regex {
	conf.Pattern = lookaround.ReplaceAllString(conf.Pattern, "(?:$1)")
	return conf
}

// LiteralPrefix returns the text with which every match of an approximation starts, in any case.
func LiteralPrefix(tree *syntax.Regexp) string {
	if tree == nil || tree.Op != syntax.OpConcat {
		return ""
	}
	if parts := tree.Sub; parts[0].Op == syntax.OpBeginText && parts[1].Op == syntax.OpLiteral {
		return string(parts[1].Rune)
	}
	return ""
}

// Chars lists the characters that need no escaping in a URL's path, the most readable first.
const Chars = "xabcdefghijklmnopqrstuvwyz1234567890./-_~:@+,;=!$&'()*ABCDEFGHIJKLMNOPQRSTUVWXYZ"
