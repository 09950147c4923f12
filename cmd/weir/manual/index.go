package manual

import (
	"encoding/json"
	"math"
	"path"
	"slices"
	"strings"
)

// What a term adds to the score of a section, by where it occurs. A title or heading adds up to twice its weight if it is short.
// Text approaches its weight as the term is repeated.
const (
	titleWeight        = 4.0 // for the top of the page, like the next two
	descriptionWeight  = 2.0
	introductionWeight = 0.5
	headingWeight      = 3.0
	parentTitleWeight  = 1.5 // the page's title, for its other sections
	sectionTextWeight  = 2.0
	pageTextWeight     = 2.0
)

// typicalSectionWords is the length of a section in which one occurrence earns half of sectionTextWeight.
const typicalSectionWords = 100

// index maps terms to the sections that have them.
type index struct {
	sections []*Section
	scores   map[string]map[int]int // by term, then by position in sections
}

// termFilter limits an index to the terms of one query. A nil filter accepts all terms.
type termFilter []string

func (f termFilter) accepts(term string) bool { return f == nil || slices.Contains(f, term) }

// mayOccurIn reports whether text is worth splitting into terms. It relies on a stem being a prefix of its word.
func (f termFilter) mayOccurIn(text string) bool {
	text = normalize(text)
	return f == nil || slices.ContainsFunc(f, func(term string) bool { return strings.Contains(text, term) })
}

// buildIndex indexes the terms that filter accepts.
func (m *Manual) buildIndex(filter termFilter) index {
	x := index{scores: map[string]map[int]int{}}
	var weights []map[string]float64
	for _, page := range m.Pages {
		if page.weight() > 0 {
			x.sections = append(x.sections, page.sections...)
			weights = append(weights, page.weighTerms(filter)...)
		}
	}
	sectionsWith := map[string]float64{}
	for _, terms := range weights {
		for term := range terms {
			sectionsWith[term]++
		}
	}
	for i, terms := range weights {
		for term, weight := range terms {
			if x.scores[term] == nil {
				x.scores[term] = map[int]int{}
			}
			rarity := math.Log(1 + float64(len(x.sections))/sectionsWith[term])
			x.scores[term][i] = int(math.Ceil(10 * weight * rarity * x.sections[i].Page.weight()))
		}
	}
	return x
}

// weight ranks guides above the reference, and that above the pages for contributors. Lists of other pages are not searched.
func (p *Page) weight() float64 {
	switch {
	case p.Name == ContentsPage, p.Name == "reference/directives":
		return 0
	case strings.HasPrefix(p.Name, "guides/"):
		return 1
	case strings.HasPrefix(p.Name, "reference/"):
		return 0.6
	}
	return 0.35
}

// weighTerms returns the weights of the wanted terms in each section.
func (p *Page) weighTerms(filter termFilter) (sections []map[string]float64) {
	inPage := map[string]float64{}
	for _, s := range p.sections {
		var words []string
		if text := s.text(); filter.mayOccurIn(text) {
			words = splitWords(text)
		}
		inSection := map[string]float64{}
		for _, term := range termsOf(withParts(words)) {
			if filter.accepts(term) {
				inSection[term]++
				inPage[term]++
			}
		}
		weights := s.weighProminentTerms(filter)
		for term, count := range inSection {
			weights[term] += sectionTextWeight * saturate(count, 0.5+0.5*float64(len(words))/typicalSectionWords)
		}
		sections = append(sections, weights)
	}
	for _, weights := range sections {
		for term := range weights {
			weights[term] += pageTextWeight * saturate(inPage[term], float64(len(p.sections)))
		}
	}
	return sections
}

// saturate maps a count to the range from 0 to 1, as BM25 does. It returns 0.5 for half.
func saturate(count, half float64) float64 { return count / (count + half) }

// weighProminentTerms weighs the words that say what the section is about.
func (s *Section) weighProminentTerms(filter termFilter) map[string]float64 {
	weights := map[string]float64{}
	add := func(text string, weight float64) {
		terms := phraseTerms(splitWords(text))
		slices.Sort(terms)
		for _, term := range slices.Compact(terms) {
			if filter.accepts(term) {
				weights[term] += weight
			}
		}
	}
	heading := splitWords(s.Heading)
	brevity := 1 + 1/float64(max(len(withParts(heading)), 1))
	if !s.isTop() {
		add(s.Heading, headingWeight*brevity)
		if strings.Contains(s.Heading, "_") && len(heading) == 1 {
			for _, term := range termsOf(heading) {
				weights[term] += titleWeight // the definition of a directive ranks above the guides that use it
			}
		}
		for _, term := range termsOf(withParts(splitWords(s.Page.Title()))) {
			if filter.accepts(term) {
				weights[term] = max(weights[term], parentTitleWeight)
			}
		}
		return weights
	}
	add(s.Heading+" "+path.Base(s.Page.Name), titleWeight*brevity)
	add(s.Page.description, descriptionWeight)
	if len(s.blocks) > 0 {
		add(s.blocks[0].text(), introductionWeight)
	}
	return weights
}

// SiteIndex returns the whole index as JSON, for docs/site/theme/search.js.
func (m *Manual) SiteIndex() ([]byte, error) {
	x := m.buildIndex(nil)
	var sections []map[string]string
	for _, s := range x.sections {
		sections = append(sections, map[string]string{"page": s.Page.Name, "anchor": s.Anchor, "title": s.Title(), "text": s.text()})
	}
	return json.Marshal(map[string]any{"sections": sections, "scores": x.scores, "stopWords": stopWords, "suffixes": suffixes})
}
