package harness

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SortedKeys returns the members of a set in order.
func SortedKeys(m map[string]bool) []string { return slices.Sorted(maps.Keys(m)) }

// ContainsAll returns an error unless text contains all parts.
func ContainsAll(text string, parts ...string) error {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return fmt.Errorf("%s is not in\n%s", part, text)
		}
	}
	return nil
}
