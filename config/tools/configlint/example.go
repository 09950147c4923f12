package configlint

import (
	"regexp/syntax"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/regexsample"
	"github.com/weir-lb/weir/lb/variable"
)

// pattern is a regular expression for which examples can be built. They are found with an approximation in Go's syntax, and
// confirmed with the engine that serves requests.
type pattern struct {
	*variable.Regex
	tree *syntax.Regexp // nil if there is no approximation
	prog *syntax.Prog   // matches from the start of a text
}

// compilePattern returns nil for an invalid expression.
func compilePattern(conf config.Regex) *pattern {
	re, err := variable.CompileRegex(nil, conf)
	if err != nil {
		return nil
	}
	p := &pattern{Regex: re}
	tree := regexsample.Approximate(conf)
	if tree == nil {
		return p
	}
	anything := &syntax.Regexp{Op: syntax.OpStar, Sub: []*syntax.Regexp{{Op: syntax.OpAnyChar}}}
	prog, err := syntax.Compile(&syntax.Regexp{Op: syntax.OpConcat, Sub: []*syntax.Regexp{anything, tree.Simplify()}})
	if err == nil {
		p.tree = tree
		p.prog = prog
	}
	return p
}

func (p *pattern) matches(text string) bool { return p.MatchWithoutCaptures(nil, []byte(text)) }

// exampleState is a state of the search for an example.
type exampleState struct {
	instruction uint32
	consumed    int // bytes of the prefix
}

// example returns a short matching text that starts with prefix, which must not be empty, or "" if it finds none.
// It also returns the number of states that it has visited.
func (p *pattern) example(prefix string) (text string, cost int) {
	if p.prog == nil {
		return "", 1
	}
	queue := []exampleState{{instruction: uint32(p.prog.Start)}}
	suffixes := map[exampleState]string{queue[0]: ""}
	visit := func(instruction uint32, consumed int, suffix string) {
		s := exampleState{instruction: instruction, consumed: consumed}
		if _, seen := suffixes[s]; !seen {
			suffixes[s] = suffix
			queue = append(queue, s)
		}
	}
	for i := 0; i < len(queue); i++ {
		at := queue[i].consumed
		suffix := suffixes[queue[i]]
		switch in := &p.prog.Inst[queue[i].instruction]; in.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			if p.matches(prefix + suffix) {
				return prefix + suffix, len(queue)
			}
		case syntax.InstAlt, syntax.InstAltMatch:
			visit(in.Out, at, suffix)
			visit(in.Arg, at, suffix)
		case syntax.InstCapture, syntax.InstNop:
			visit(in.Out, at, suffix)
		case syntax.InstEmptyWidth:
			isPastStart := syntax.EmptyOp(in.Arg) == syntax.EmptyBeginText && at > 0
			isBeforeEnd := syntax.EmptyOp(in.Arg) == syntax.EmptyEndText && at < len(prefix)
			if !isPastStart && !isBeforeEnd {
				visit(in.Out, at, suffix)
			}
		default:
			if at < len(prefix) {
				if in.MatchRune(rune(prefix[at])) {
					visit(in.Out, at+1, "")
				}
			} else if c := slices.IndexFunc(exampleChars, in.MatchRune); c >= 0 {
				visit(in.Out, at, suffix+string(exampleChars[c]))
			}
		}
	}
	return "", len(queue)
}

var exampleChars = []rune(regexsample.Chars)

// exampleWithCapture returns a path for which a capture, such as "$1" or "$name", starts with value, or "" if it finds none.
// It also returns the offset of the capture.
func (p *pattern) exampleWithCapture(capture, value string) (path string, offset int) {
	group := 0
	if len(capture) == 2 && capture[1] <= '9' {
		group = int(capture[1] - '0')
	}
	for name, number := range p.NamedGroups() {
		if variableName(name) == capture {
			group = number
		}
	}
	bounds := func(text string) (start, end int) {
		pairs, _ := p.Find([]byte(text)) // nil after a timeout
		if group == 0 || 2*group >= len(pairs) {
			return -1, -1
		}
		return pairs[2*group], pairs[2*group+1]
	}
	path, _ = p.example("/")
	offset, _ = bounds(path)
	if offset < 0 {
		return "", 0
	}
	path = path[:offset] + value + path[offset:]
	if start, end := bounds(path); start != offset || end < start+len(value) {
		return "", 0
	}
	return path, offset
}
