package config

import (
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/weir-lb/weir/internal/ascii"
)

// CharsetSettings controls the character set of responses.
type CharsetSettings struct {
	Target   Text // the charset directive; if unset, the response's charset is unchanged
	Source   Text // source_charset: assumed for responses that declare no charset; zero if unset
	Override bool // override_charset: also convert responses that declare a charset
	Types    MediaTypes
	Sets     *Charsets // charset names and charset_map tables of the whole http block
}

// Charsets holds the character sets named in an http block and their conversion tables.
type Charsets struct {
	Names []string
	Maps  []*CharsetMap
}

// CharsetMap is one charset_map, which converts in both directions. From is a single-byte charset, and so is To unless
// it is UTF-8.
type CharsetMap struct {
	Pos      Pos
	From, To string
	Forward  [256]rune // maps each byte of From to its code in To, or "?" if it has none
	Reverse  map[rune]byte
}

// TargetIsUTF8 reports whether To is UTF-8, in which case its codes are Unicode code points.
func (m *CharsetMap) TargetIsUTF8() bool { return ascii.EqualFold(m.To, "utf-8") }

func defaultCharsetSettings() CharsetSettings {
	return CharsetSettings{
		Types: MediaTypes{"text/html", "text/xml", "text/plain", "text/vnd.wap.wml", "application/javascript", "application/rss+xml"},
		Sets:  &Charsets{},
	}
}

func charsetDirectives() []directiveSpec {
	return []directiveSpec{
		{
			name:            "charset",
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     args1,
			apply:           charsetSetter(func(s *blockScope) *Text { return &s.settings.Charset.Target }),
		},
		{
			name:            "source_charset",
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     args1,
			apply:           charsetSetter(func(s *blockScope) *Text { return &s.settings.Charset.Source }),
		},
		{
			name:            "override_charset",
			allowedContexts: inHTTPServerLocationIf,
			allowedArgs:     argsFlag,
			apply:           flagSetter(func(s *blockScope) *bool { return &s.settings.Charset.Override }),
		},
		repeatableHTTPSpec("charset_types", args1OrMore, mediaTypesSetter(func(s *blockScope) *MediaTypes { return &s.settings.Charset.Types })),
		{name: "charset_map", allowedContexts: InHTTP, allowedArgs: args2 | argsBlock, repeatable: true, apply: setCharsetMap},
	}
}

// charsetSetter parses a charset name or a variable. "charset off" clears the setting.
func charsetSetter(at func(*blockScope) *Text) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		if d.Name == "charset" && d.Args[0] == "off" {
			*at(s) = Text{}
			return nil
		}
		*at(s) = d.argText(0)
		if !hasVars(d.Args[0]) {
			at(s).Value = s.settings.Charset.Sets.internName(d.Args[0])
		}
		return nil
	}
}

// internName adds a charset name to c.Names unless it is already there in any letter case. It returns the stored
// spelling.
func (c *Charsets) internName(name string) string {
	if i := indexFold(c.Names, name); i >= 0 {
		return c.Names[i]
	}
	c.Names = append(c.Names, name)
	return name
}

// Has reports whether the configuration names the character set.
func (c *Charsets) Has(name string) bool { return indexFold(c.Names, name) >= 0 }

// convertsBetween reports whether m converts between a and b, in either direction.
func (m *CharsetMap) convertsBetween(a, b string) bool {
	return (ascii.EqualFold(m.From, a) && ascii.EqualFold(m.To, b)) || (ascii.EqualFold(m.From, b) && ascii.EqualFold(m.To, a))
}

func setCharsetMap(s *blockScope, d *Directive) error {
	m := &CharsetMap{Pos: d.Pos, From: d.Args[0], To: d.Args[1], Reverse: map[rune]byte{}}
	all := s.settings.Charset.Sets
	all.internName(m.From)
	all.internName(m.To)
	switch {
	case ascii.EqualFold(m.From, m.To):
		return d.Pos.Errorf(`"charset_map" between the same charsets "%s" and "%s"`, m.From, m.To)
	case slices.ContainsFunc(all.Maps, func(other *CharsetMap) bool { return other.convertsBetween(m.From, m.To) }):
		return d.Pos.Errorf(`duplicate "charset_map" between "%s" and "%s"`, m.From, m.To)
	case ascii.EqualFold(m.From, "utf-8"):
		return d.Pos.Errorf(`the first charset in "charset_map" must be a single-byte charset, specify "utf-8" second`)
	}
	for c := range m.Forward {
		m.Forward[c] = '?'
		if c < utf8.RuneSelf {
			m.Forward[c] = rune(c)
			m.Reverse[rune(c)] = byte(c)
		}
	}
	for _, line := range d.Block {
		if err := m.parseLine(line); err != nil {
			return err
		}
	}
	all.Maps = append(all.Maps, m)
	return nil
}

// parseLine parses one line of a charset_map block: a pair of hexadecimal character codes.
func (m *CharsetMap) parseLine(d *Directive) error {
	if d.Open {
		return d.Pos.Errorf(`unexpected "{"`)
	}
	if len(d.Args) != 1 {
		return d.Pos.Errorf("invalid parameters number")
	}
	from, err := strconv.ParseUint(d.Name, 16, 8)
	if err != nil {
		return d.Pos.Errorf(`invalid value "%s"`, d.Name)
	}
	to, ok := m.parseTargetCode(d.Args[0])
	if !ok {
		return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
	}
	m.Forward[from] = to
	m.Reverse[to] = byte(from)
	return nil
}

// parseTargetCode parses a character code in the To charset: one byte, or up to three for UTF-8.
func (m *CharsetMap) parseTargetCode(code string) (rune, bool) {
	if !m.TargetIsUTF8() {
		c, err := strconv.ParseUint(code, 16, 8)
		return rune(c), err == nil
	}
	var text []byte
	for i := 0; i < len(code); i += 2 {
		c, err := strconv.ParseUint(code[i:min(i+2, len(code))], 16, 8)
		if err != nil {
			return 0, false
		}
		text = append(text, byte(c))
	}
	c, n := utf8.DecodeRune(text)
	return c, n == len(text) && n > 1 && c <= 0xffff
}

// requireCharsetMap rejects a charset conversion that has no charset_map.
func (c *CharsetSettings) requireCharsetMap() error {
	from := c.Source.Value
	to := c.Target.Value
	if from == "" || to == "" || hasVars(from) || hasVars(to) || ascii.EqualFold(from, to) {
		return nil
	}
	if slices.ContainsFunc(c.Sets.Maps, func(m *CharsetMap) bool { return m.convertsBetween(from, to) }) {
		return nil
	}
	return c.Target.Pos.Errorf(`no "charset_map" between the charsets "%s" and "%s"`, from, to)
}
