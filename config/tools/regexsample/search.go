package regexsample

import (
	"slices"

	"github.com/weir-lb/weir/config"
)

// The limits of one search.
const (
	maxExpressions = 16
	maxStates      = 20_000
)

// Searcher finds samples, and caches its work. The zero value is ready for use.
type Searcher struct {
	automata map[config.Regex]*automaton
	results  map[query]Result
}

type query struct {
	automata    [maxExpressions]*automaton
	numRequired int
}

// Result is the result of a search.
type Result struct {
	Samples    []string // the shortest first
	IsComplete bool     // no limit has ended the search
	Cost       int      // the number of states that it has visited
}

func (s *Searcher) automatonOf(conf config.Regex) *automaton {
	if s.automata == nil {
		s.automata = map[config.Regex]*automaton{}
		s.results = map[query]Result{}
	}
	conf.Pos = config.Pos{}
	if s.automata[conf] == nil {
		s.automata[conf] = newAutomaton(conf)
	}
	return s.automata[conf]
}

// IsExact reports whether searches use the expression itself, instead of an approximation.
func (s *Searcher) IsExact(conf config.Regex) bool { return s.automatonOf(conf).isExact }

// Find returns texts that match all required expressions: one for each subset of the optional ones that such a text can match.
func (s *Searcher) Find(required, optional []config.Regex) Result {
	var list []*automaton
	var q query
	for i, conf := range slices.Concat(required, optional) {
		if a := s.automatonOf(conf); !slices.Contains(list, a) {
			list = append(list, a)
		}
		if i < len(required) {
			q.numRequired = len(list)
		}
	}
	if len(list) > maxExpressions {
		return Result{}
	}
	copy(q.automata[:], list)
	result, known := s.results[q]
	if !known {
		result = search(list, q.numRequired)
		s.results[q] = result
	}
	return result
}

// node is a state of all automata, with the shortest text that leads to it.
type node struct {
	states [maxExpressions]*state
	text   string
}

// search visits the product of the automata breadth first.
func search(list []*automaton, numRequired int) (result Result) {
	chars := distinctChars(list)
	queue := make([]node, 1)
	for i, a := range list {
		queue[0].states[i] = a.start
	}
	seen := map[[maxExpressions]int32]bool{}
	sampled := map[uint]bool{}
	required := uint(1)<<numRequired - 1
	for ; len(queue) > 0 && len(seen) < maxStates; queue = queue[1:] {
		n := queue[0]
		var accepting uint
		for i := range list {
			if n.states[i].accepts {
				accepting |= 1 << i
			}
		}
		if accepting&required == required && !sampled[accepting] {
			sampled[accepting] = true
			result.Samples = append(result.Samples, n.text)
		}
	nextChar:
		for _, c := range chars {
			var next node
			var ids [maxExpressions]int32
			for i, a := range list {
				next.states[i] = a.step(n.states[i], c)
				ids[i] = next.states[i].id
				if i < numRequired && next.states[i].isDead {
					continue nextChar
				}
			}
			if !seen[ids] {
				seen[ids] = true
				next.text = n.text + string(c)
				queue = append(queue, next)
			}
		}
	}
	result.IsComplete = len(queue) == 0
	result.Cost = len(seen) + 1
	return result
}

// distinctChars returns the most readable character of each class that the automata tell apart.
func distinctChars(list []*automaton) (chars []rune) {
	seen := map[[maxExpressions]int32]bool{}
	for _, c := range alphabet {
		var classes [maxExpressions]int32
		for i, a := range list {
			classes[i] = a.classes[c]
		}
		if !seen[classes] {
			seen[classes] = true
			chars = append(chars, c)
		}
	}
	for _, a := range list {
		chars = append(chars, a.chars...)
	}
	return chars
}
