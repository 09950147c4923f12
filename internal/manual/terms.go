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

// wordTerms returns the terms under which words are indexed. A name such as proxy_pass is also indexed under its parts.
func wordTerms(words []string) []string {
	terms := make([]string, 0, len(words))
	for _, word := range words {
		terms = append(terms, stem(word))
		if strings.Contains(word, "_") {
			for part := range strings.SplitSeq(word, "_") {
				terms = append(terms, stem(part))
			}
		}
	}
	return terms
}

// pairTerms joins each word with the next. These terms rank a phrase above its scattered words, and they match the other spelling of
// a compound: "letsencrypt" finds "Let's Encrypt", and "web socket" finds "WebSocket".
func pairTerms(words []string) (terms []string) {
	for i := 1; i < len(words); i++ {
		terms = append(terms, stem(words[i-1]+words[i]))
	}
	return terms
}
