package config

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
)

// Browsers says which browsers are modern and which are ancient.
type Browsers struct {
	Modern       []ModernBrowser // that of Opera first, if there are any
	Unlisted     bool            // those that neither list has are modern
	Ancient      []string        // parts of User-Agent
	ModernValue  string          // of $modern_browser; 1 unless written
	AncientValue string          // of $ancient_browser
}

// ModernBrowser is a browser that is modern from a version on.
type ModernBrowser struct {
	Name    string // opera, msie, gecko, safari or konqueror
	Version int    // the first four numbers, two digits each but the first
}

// unknownOpera is a version that no browser has: Opera, which names others, counts as
// ancient where nothing is said of it.
const unknownOpera = 4001000000

func browserRows() []row {
	is := func(name string, a args, many bool, set setter) row {
		return row{name: name, in: inHTTPAll, args: a, many: many, set: set}
	}
	return []row{
		is("modern_browser", args1|args2, true, setModernBrowser),
		is("ancient_browser", argsMore1, true, words(func(s *scope) *[]string { return &s.settings.Browsers.Ancient })),
		is("modern_browser_value", args1, false, str(func(s *scope) *string { return &s.settings.Browsers.ModernValue })),
		is("ancient_browser_value", args1, false, str(func(s *scope) *string { return &s.settings.Browsers.AncientValue })),
	}
}

// setModernBrowser reads "NAME VERSION" or "unlisted".
func setModernBrowser(s *scope, d *Directive) error {
	b := &s.settings.Browsers
	if s.first("list " + d.Name) {
		b.Modern, b.Unlisted = nil, false
	}
	if len(d.Args) == 1 && d.Args[0] == "unlisted" {
		b.Unlisted = true
		return nil
	}
	// This is the order in which they are looked for: some name others as well.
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
	list := slices.DeleteFunc(slices.Clone(b.Modern), func(m ModernBrowser) bool { return m.Name == "opera" && m.Version == unknownOpera })
	list = append(list, v)
	if !slices.ContainsFunc(list, func(m ModernBrowser) bool { return m.Name == "opera" }) {
		list = append(list, ModernBrowser{"opera", unknownOpera})
	}
	slices.SortStableFunc(list, func(x, y ModernBrowser) int { return rank(x.Name) - rank(y.Name) })
	b.Modern = list
	return nil
}

// BrowserVersion reads the version at the head of a text as one number.
func BrowserVersion[T string | []byte](text T) int {
	version, part, scale := 0, 0, 1000000
	for i := range len(text) {
		switch c := text[i]; {
		case '0' <= c && c <= '9' && part < 1e6:
			part = part*10 + int(c-'0')
		case c == '.':
			version, part, scale = version+part*scale, 0, scale/100
		default:
			return version + part*scale
		}
	}
	return version + part*scale
}
