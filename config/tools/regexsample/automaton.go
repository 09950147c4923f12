package regexsample

import (
	"encoding/binary"
	"regexp/syntax"
	"slices"
	"unicode"

	"github.com/weir-lb/weir/config"
)

// automaton is a deterministic automaton for one expression, whose states are built on demand.
type automaton struct {
	prog       *syntax.Prog
	isExact    bool // it is no approximation
	isAnchored bool
	chars      []rune     // the characters outside of alphabet that the expression names
	classes    [128]int32 // equal for the ASCII characters that the expression does not tell apart
	states     map[string]*state
	start      *state
	matched    *state // after a match, any text may follow
}

type state struct {
	id       int32
	threads  []uint32 // instructions
	previous rune     // stands for the class of the last character; -1 at the start
	accepts  bool
	isDead   bool
	next     [128]*state
}

var alphabet = []rune(Chars + " \"#%<>?[\\]^`{|}")

// newAutomaton returns one that matches every text if the expression has no approximation.
func newAutomaton(conf config.Regex) *automaton {
	tree := Approximate(conf)
	a := &automaton{isExact: tree != nil && LookaroundsAsText(conf) == conf, states: map[string]*state{}}
	a.matched = &state{accepts: true}
	a.start = a.matched
	if tree == nil {
		return a
	}
	a.prog, _ = syntax.Compile(tree.Simplify()) // it never fails
	a.isAnchored = a.prog.StartCond()&syntax.EmptyBeginText != 0
	a.classifyChars()
	a.start = a.stateOf([]uint32{uint32(a.prog.Start)}, -1)
	return a
}

func (a *automaton) classifyChars() {
	var signatures [128][]byte
	for i := range a.prog.Inst {
		in := &a.prog.Inst[i]
		for _, c := range in.Rune {
			if c > unicode.MaxASCII && unicode.IsPrint(c) && !slices.Contains(a.chars, c) {
				a.chars = append(a.chars, c)
			}
		}
		for _, c := range alphabet {
			testsWord := in.Op == syntax.InstEmptyWidth && syntax.EmptyOp(in.Arg)&(syntax.EmptyWordBoundary|syntax.EmptyNoWordBoundary) != 0
			if (len(in.Rune) > 0 && in.MatchRune(c)) || (testsWord && syntax.IsWordChar(c)) {
				signatures[c] = binary.AppendUvarint(signatures[c], uint64(i))
			}
		}
	}
	classes := map[string]int32{}
	for _, c := range alphabet {
		key := string(signatures[c])
		if classes[key] == 0 {
			classes[key] = c
		}
		a.classes[c] = classes[key]
	}
}

func (a *automaton) stateOf(threads []uint32, previous rune) *state {
	slices.Sort(threads)
	threads = slices.Compact(threads)
	key := []byte{byte(previous)}
	for _, t := range threads {
		key = binary.AppendUvarint(key, uint64(t))
	}
	s := a.states[string(key)]
	if s == nil {
		s = &state{id: int32(len(a.states) + 1), threads: threads, previous: previous, isDead: len(threads) == 0}
		_, s.accepts = a.advance(s, -1)
		a.states[string(key)] = s
	}
	return s
}

// advance returns the threads after c, which is -1 at the end, and whether the expression has matched before c.
func (a *automaton) advance(s *state, c rune) (threads []uint32, hasMatched bool) {
	context := syntax.EmptyOpContext(s.previous, c)
	seen := make([]bool, len(a.prog.Inst))
	for stack := slices.Clone(s.threads); len(stack) > 0; {
		pc := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if seen[pc] {
			continue
		}
		seen[pc] = true
		switch in := &a.prog.Inst[pc]; in.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			return nil, true
		case syntax.InstAlt, syntax.InstAltMatch:
			stack = append(stack, in.Out, in.Arg)
		case syntax.InstCapture, syntax.InstNop:
			stack = append(stack, in.Out)
		case syntax.InstEmptyWidth:
			if syntax.EmptyOp(in.Arg)&^context == 0 {
				stack = append(stack, in.Out)
			}
		default:
			if c >= 0 && in.MatchRune(c) {
				threads = append(threads, in.Out)
			}
		}
	}
	return threads, false
}

// step returns the state after c.
func (a *automaton) step(s *state, c rune) *state {
	if s == a.matched || s.isDead {
		return s
	}
	if c <= unicode.MaxASCII && s.next[c] != nil {
		return s.next[c]
	}
	next := a.matched
	if threads, hasMatched := a.advance(s, c); !hasMatched {
		if !a.isAnchored {
			threads = append(threads, uint32(a.prog.Start))
		}
		previous := '/'
		if syntax.IsWordChar(c) && len(threads) > 0 {
			previous = 'x'
		}
		next = a.stateOf(threads, previous)
	}
	if c <= unicode.MaxASCII {
		s.next[c] = next
	}
	return next
}
