package manual

import (
	"cmp"
	"slices"
	"strings"
)

// match is a section that has words of a query.
type match struct {
	section *Section
	words   int // how many of them
	score   int
	exact   int // 1 if the query is one word, and the section has that very word
}

// Search returns the best section of each page that has at least half of the words of the query, the best first. If the query is one
// word, nothing else tells its meaning, so all sections with the exact word come before those with another form of it. If no section
// has all words, Search tries them as the beginnings of longer ones.
// docs/site/theme/search.js evaluates a query in the same way.
func (m *Manual) Search(query string) []*Section {
	words := splitWords(query)
	matches := m.findMatches(words)
	if !hasAllWords(matches, words) {
		completed := m.findMatches(m.complete(words))
		if hasAllWords(completed, words) {
			matches = completed
		}
	}
	return bestOfEachPage(matches)
}

// SearchStrictly is like Search, but requires all words, and does not complete them.
func (m *Manual) SearchStrictly(query string) []*Section {
	words := splitWords(query)
	return bestOfEachPage(slices.DeleteFunc(m.findMatches(words), func(found match) bool { return found.words < len(words) }))
}

func hasAllWords(matches []match, words []string) bool {
	return slices.ContainsFunc(matches, func(found match) bool { return found.words == len(words) })
}

// findMatches returns the sections that have at least half of the words, the best first.
func (m *Manual) findMatches(words []string) (matches []match) {
	x := m.buildIndex(phraseTerms(words))
	for i := range x.sections {
		found := x.match(i, words)
		if found.score > 0 && 2*found.words >= len(words) {
			matches = append(matches, found)
		}
	}
	slices.SortStableFunc(matches, func(a, b match) int { return cmp.Or(b.exact-a.exact, b.score-a.score) })
	return matches
}

func bestOfEachPage(matches []match) (best []*Section) {
	listed := map[*Page]bool{}
	for _, found := range matches {
		if !listed[found.section.Page] {
			listed[found.section.Page] = true
			best = append(best, found.section)
		}
	}
	return best
}

// match finds each word in a section, alone or joined with a neighbor.
func (x index) match(section int, words []string) match {
	found := match{section: x.sections[section]}
	withPrevious := 0
	for i, word := range words {
		alone := x.wordScore(section, word)
		withNext := 0
		if i+1 < len(words) {
			withNext = x.wordScore(section, word+words[i+1])
		}
		if alone+withPrevious+withNext > 0 {
			found.words++
		}
		found.score += alone + withNext
		withPrevious = withNext
	}
	// A section about most of the words can outrank one that only mentions them all.
	found.score *= found.words * found.words
	if len(words) == 1 {
		found.exact = min(x.scores[exactTerm(words[0])][section], 1)
	}
	return found
}

// wordScore gives the exact word a bonus of about half.
func (x index) wordScore(section int, word string) int {
	return 2*x.scores[stem(word)][section] + x.scores[exactTerm(word)][section]
}

// complete replaces each prefix with the most frequent word that starts with it: "postgre" becomes "postgresql".
func (m *Manual) complete(prefixes []string) (words []string) {
	counts := map[string]int{}
	for _, page := range m.Pages {
		if page.weight() == 0 {
			continue
		}
		for _, s := range page.sections {
			for _, word := range splitWords(s.Title() + " " + s.text()) {
				counts[word]++
			}
		}
	}
	for _, prefix := range prefixes {
		best := prefix
		for word, count := range counts {
			isBetter := count > counts[best] || (count == counts[best] && word < best)
			if isBetter && strings.HasPrefix(word, prefix) {
				best = word
			}
		}
		words = append(words, best)
	}
	return words
}
