package manual

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// stopWords are ignored in pages and in queries.
var stopWords = []string{"a", "an", "and", "are", "can", "do", "does", "for", "how", "i", "is", "my", "of", "or", "the", "to", "what", "why", "with"}

// suffixes are the endings that stem removes. The first that fits applies.
var suffixes = []string{"yments", "yment", "ments", "ment", "ions", "ion", "ying", "ings", "ing", "ies", "ied", "yed", "ys", "es", "ed", "e", "s", "y"}

func normalize(text string) string { return strings.ReplaceAll(ascii.ToLower(text), "'", "") }

// splitWords returns the words of text in lower case, without stop words. A name such as proxy_pass is one word.
func splitWords(text string) []string {
	words := strings.FieldsFunc(normalize(text), func(c rune) bool {
		isLetter := 'a' <= c && c <= 'z'
		isDigit := '0' <= c && c <= '9'
		return !isLetter && !isDigit && c != '_'
	})
	return slices.DeleteFunc(words, func(word string) bool { return slices.Contains(stopWords, word) })
}

// stem reduces the forms of a word to one term: "logs", "logged" and "logging" become "log".
func stem(word string) string {
	endsLikePlural := strings.HasSuffix(word, "ss") || strings.HasSuffix(word, "tus") || word == "https"
	if endsLikePlural || strings.Contains(word, "_") {
		return word
	}
	for _, suffix := range suffixes {
		base, found := strings.CutSuffix(word, suffix)
		if !found || len(base) < 3 {
			continue
		}
		last := len(base) - 1
		if base[last] == base[last-1] && strings.Contains("gmnpt", base[last:]) {
			return base[:last]
		}
		return base
	}
	return word
}

// exactPrefix distinguishes the terms of exact words from stems.
const exactPrefix = "="

// exactTerm returns the term that a word shares only with its plural. It tells "keepalived" from "keepalive", and "cors" from "cores".
func exactTerm(word string) string {
	if word == "https" {
		return exactPrefix + word
	}
	if base, found := strings.CutSuffix(word, "ies"); found {
		return exactPrefix + base + "y"
	}
	return exactPrefix + strings.TrimSuffix(word, "s")
}

// termsOf returns the terms under which words are indexed: the stem and the exact term of each.
func termsOf(words []string) []string {
	terms := make([]string, 0, 2*len(words))
	for _, word := range words {
		terms = append(terms, stem(word), exactTerm(word))
	}
	return terms
}

// withParts returns words, and also the parts of each name such as proxy_pass.
func withParts(words []string) []string {
	all := slices.Clone(words)
	for _, word := range words {
		if strings.Contains(word, "_") {
			all = append(all, strings.Split(word, "_")...)
		}
	}
	return all
}

// joinPairs joins each word with the next. The results rank a phrase above its scattered words, and they match the other spelling of
// a compound: "letsencrypt" finds "Let's Encrypt", and "web socket" finds "WebSocket".
func joinPairs(words []string) (pairs []string) {
	for i := 1; i < len(words); i++ {
		pairs = append(pairs, words[i-1]+words[i])
	}
	return pairs
}

// phraseTerms returns the terms of words, of their parts and of their pairs.
func phraseTerms(words []string) []string {
	return termsOf(append(withParts(words), joinPairs(words)...))
}
