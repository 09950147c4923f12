package variable

import (
	"regexp/syntax"
	"strings"
)

// maxRepetitionGrowth limits the instructions that counted repetitions may add to the program of the linear-time engine,
// which copies x a thousand times for x{1000}. Memory and the time of a match grow with the program.
const maxRepetitionGrowth = 5000

// repeatsTooMuch reports whether a pattern in Go's syntax exceeds maxRepetitionGrowth.
func repeatsTooMuch(pattern string) bool {
	if !strings.Contains(pattern, "{") {
		return false
	}
	tree, err := syntax.Parse(pattern, syntax.Perl)
	return err == nil && programSize(tree) > len(pattern)+maxRepetitionGrowth
}

// programSize estimates the number of instructions for a regular expression.
func programSize(re *syntax.Regexp) int {
	n := 0
	for _, sub := range re.Sub {
		n += programSize(sub)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpRepeat:
		return n * max(re.Min, re.Max, 1)
	}
	return n + 1
}

// RegexSize estimates the number of instructions of a compiled pattern. Counted repetitions can make it far larger than the text.
func RegexSize(pattern string) int {
	if !strings.Contains(pattern, "{") {
		return len(pattern)
	}
	tr, err := translatePCRE(pattern, false)
	if err != nil {
		return len(pattern)
	}
	tree, err := syntax.Parse(tr.text, syntax.Perl)
	if err != nil {
		return len(pattern)
	}
	return min(programSize(tree), len(tr.text)+maxRepetitionGrowth)
}
