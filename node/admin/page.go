package admin

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// The default and the maximum number of items on a page.
const defaultPageSize, maxPageSize = 50, 200

// Page selects one page of the items that contain a search text.
type Page struct {
	search        string // in lower case
	offset, limit int
}

// Page parses the parameters search, offset and limit.
func (p Params) Page() (Page, error) {
	offset, offsetErr := p.Int("offset", 0, 0, math.MaxInt32)
	limit, limitErr := p.Int("limit", defaultPageSize, 0, maxPageSize)
	return Page{search: ascii.ToLower(p["search"]), offset: offset, limit: limit}, cmp.Or(offsetErr, limitErr)
}

// Matches reports whether one of the fields contains the search text, ignoring ASCII case.
func (p Page) Matches(fields ...string) bool {
	return p.search == "" || slices.ContainsFunc(fields, func(f string) bool { return strings.Contains(ascii.ToLower(f), p.search) })
}

// Paginate returns the items on a page.
func Paginate[T any](p Page, list []T) []T {
	list = list[min(p.offset, len(list)):]
	return list[:min(p.limit, len(list))]
}
