// Package suggest finds the known word that a user probably meant to type, for "did you mean" hints.
package suggest

import "github.com/weir-lb/weir/internal/ascii"

// Closest returns the candidate that is most similar to word, or "" if none is close. Candidates must be in lower case;
// the case of word is ignored. Words of three to five bytes may differ by one edit, and longer words by two. Ties go to
// the candidate that sorts first.
func Closest(word string, candidates []string) string {
	word = ascii.ToLower(word)
	best := ""
	limit := min(len(word)/3, 2)
	for _, c := range candidates {
		if len(c) > len(word)+limit || len(c) < len(word)-limit {
			continue
		}
		if d := distance(word, c); d < limit || (d == limit && (best == "" || c < best)) {
			best = c
			limit = d
		}
	}
	return best
}

// distance returns the number of edits that turn a into b. An edit inserts, deletes or replaces a byte, or swaps two
// adjacent bytes (optimal string alignment distance).
func distance(a, b string) int {
	d := make([][]int, len(a)+1) // d[i][j] is the distance between a[:i] and b[:j]
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			case i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-2][j-2])
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
			}
		}
	}
	return d[len(a)][len(b)]
}
