package manual

import (
	"cmp"
	"slices"
)

// Search returns the best section of each page that matches all words of the query, the best first.
// docs/site/theme/search.js evaluates a query in the same way.
func (m *Manual) Search(query string) []*Section {
	words := splitWords(query)
	terms := append(wordTerms(words), pairTerms(words)...)
	x := m.buildIndex(terms)
	var results []*Section
	scores := map[*Section]int{}
	for i, s := range x.sections {
		if score := x.score(i, words); score > 0 {
			scores[s] = score
			results = append(results, s)
		}
	}
	slices.SortStableFunc(results, func(a, b *Section) int { return cmp.Compare(scores[b], scores[a]) })
	listed := map[*Page]bool{}
	var best []*Section
	for _, s := range results {
		if !listed[s.Page] {
			listed[s.Page] = true
			best = append(best, s)
		}
	}
	return best
}

// score returns 0 unless the section has each word, alone or joined with a neighbor.
func (x index) score(section int, words []string) (total int) {
	withPrevious := 0
	for i, word := range words {
		alone := x.scores[stem(word)][section]
		withNext := 0
		if i+1 < len(words) {
			withNext = x.scores[stem(word+words[i+1])][section]
		}
		if alone+withPrevious+withNext == 0 {
			return 0
		}
		total += alone + withNext
		withPrevious = withNext
	}
	return total
}
