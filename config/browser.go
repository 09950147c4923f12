package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// BrowserSettings classifies browsers as modern or ancient.
type BrowserSettings struct {
	Modern       []ModernBrowser // modern_browser versions in test order; Opera's is always first (see defaultModernOperaVersion)
	Unlisted     bool            // "modern_browser unlisted": browsers in neither list are modern
	Ancient      []string        // ancient_browser: User-Agent substrings
	ModernValue  string          // value of $modern_browser; 1 by default
	AncientValue string          // value of $ancient_browser
}

// ModernBrowser gives the minimum version at which a browser counts as modern.
type ModernBrowser struct {
	Name    string // opera, msie, gecko, safari or konqueror
	Version int    // minimum version as one number: 1.2.3.4 is stored as 1020304
}

// defaultModernOperaVersion is higher than any real version, so Opera counts as ancient unless modern_browser lists it.
// Opera needs its own entry because its User-Agent also names other browsers.
const defaultModernOperaVersion = 4001000000

func browserDirectives() []directiveSpec {
	return []directiveSpec{
		repeatableHTTPSpec("modern_browser", args1|args2, setModernBrowser),
		repeatableHTTPSpec("ancient_browser", args1OrMore, wordListSetter(func(s *blockScope) *[]string { return &s.settings.Browsers.Ancient })),
		repeatableHTTPSpec("modern_browser_value", args1, stringSetter(func(s *blockScope) *string { return &s.settings.Browsers.ModernValue })),
		repeatableHTTPSpec("ancient_browser_value", args1, stringSetter(func(s *blockScope) *string { return &s.settings.Browsers.AncientValue })),
	}
}

// setModernBrowser parses "NAME VERSION" or "unlisted".
func setModernBrowser(s *blockScope, d *Directive) error {
	b := &s.settings.Browsers
	if s.markDirectiveSeen("list " + d.Name) {
		b.Modern = nil
		b.Unlisted = false
	}
	if len(d.Args) == 1 && d.Args[0] == "unlisted" {
		b.Unlisted = true
		return nil
	}
	// Browsers are matched in this order, because some User-Agents name several.
	known := []string{"opera", "msie", "gecko", "safari", "konqueror"}
	rank := func(name string) int { return indexFold(known, name) }
	if rank(d.Args[0]) < 0 {
		return d.Pos.Errorf(`unknown browser name "%s"`, d.Args[0])
	}
	v := ModernBrowser{Name: ascii.ToLower(d.Args[0])}
	if len(d.Args) == 2 {
		if strings.Trim(d.Args[1], "0123456789.") != "" {
			return d.Pos.Errorf(`invalid browser version "%s"`, d.Args[1])
		}
		v.Version = BrowserVersion(d.Args[1])
	}
	list := slices.DeleteFunc(slices.Clone(b.Modern), func(m ModernBrowser) bool { return m.Name == "opera" && m.Version == defaultModernOperaVersion })
	list = append(list, v)
	if !slices.ContainsFunc(list, func(m ModernBrowser) bool { return m.Name == "opera" }) {
		list = append(list, ModernBrowser{"opera", defaultModernOperaVersion})
	}
	slices.SortStableFunc(list, func(x, y ModernBrowser) int { return rank(x.Name) - rank(y.Name) })
	b.Modern = list
	return nil
}

// BrowserVersion parses the version at the start of text into a single number.
func BrowserVersion[T string | []byte](text T) int {
	version := 0
	part := 0
	scale := 1000000
	for i := range len(text) {
		switch c := text[i]; {
		case '0' <= c && c <= '9' && part < 1e6:
			part = part*10 + int(c-'0')
		case c == '.':
			version = version + part*scale
			part = 0
			scale = scale / 100
		default:
			return version + part*scale
		}
	}
	return version + part*scale
}
