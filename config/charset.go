package config

import (
	"reflect"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/weir-lb/weir/config/ascii"
)

// CharsetSettings say in which character set replies leave.
type CharsetSettings struct {
	Target   Text // zero Text: as it comes
	Source   Text // of replies that do not tell theirs; zero Text: nobody asks
	Override bool // also of those that do
	Types    MediaTypes
	Sets     *Charsets // of the whole http block
}

// IsZero tells whether nothing is set.
func (c CharsetSettings) IsZero() bool { return reflect.DeepEqual(c, defaultCharsetSettings()) }

// Charsets are the character sets that an http block names, and the ways from one to another.
type Charsets struct {
	Names []string
	Maps  []*CharsetMap
}

// CharsetMap is one charset_map, which leads both ways. From is a set of single bytes, and so is To unless it is UTF-8.
type CharsetMap struct {
	Pos      Pos
	From, To string
	Forth    [256]rune // for each byte of From the code in To; "?" where there is none
	Back     map[rune]byte
}

// ToUTF8 tells whether To is UTF-8, so that the codes in it are those of Unicode.
func (m *CharsetMap) ToUTF8() bool { return ascii.EqualFold(m.To, "utf-8") }

func defaultCharsetSettings() CharsetSettings {
	return CharsetSettings{
		Types: MediaTypes{"text/html", "text/xml", "text/plain", "text/vnd.wap.wml", "application/javascript", "application/rss+xml"},
		Sets:  &Charsets{},
	}
}

func charsetRows() []row {
	return []row{
		{name: "charset", in: inHTTPAllIf, args: args1, set: setCharset(func(s *scope) *Text { return &s.settings.Charset.Target })},
		{name: "source_charset", in: inHTTPAllIf, args: args1, set: setCharset(func(s *scope) *Text { return &s.settings.Charset.Source })},
		{name: "override_charset", in: inHTTPAllIf, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Charset.Override })},
		{name: "charset_types", in: inHTTPAll, args: argsMore1, many: true, set: mediaTypes(func(s *scope) *MediaTypes { return &s.settings.Charset.Types })},
		{name: "charset_map", in: InHTTP, args: args2 | argsBlock, many: true, set: setCharsetMap},
	}
}

// setCharset reads a name or a variable; "charset off" is no name.
func setCharset(at func(*scope) *Text) setter {
	return func(s *scope, d *Directive) error {
		if d.Name == "charset" && d.Args[0] == "off" {
			*at(s) = Text{}
			return nil
		}
		*at(s) = d.text(0)
		if !hasVars(d.Args[0]) {
			at(s).Value = s.settings.Charset.Sets.add(d.Args[0])
		}
		return nil
	}
}

// add makes a name known and returns it as it was written first.
func (c *Charsets) add(name string) string {
	if i := indexFold(c.Names, name); i >= 0 {
		return c.Names[i]
	}
	c.Names = append(c.Names, name)
	return name
}

// Has tells whether the configuration names a character set.
func (c *Charsets) Has(name string) bool { return indexFold(c.Names, name) >= 0 }

// Joins tells whether m leads from one set to the other or back.
func (m *CharsetMap) Joins(a, b string) bool {
	return ascii.EqualFold(m.From, a) && ascii.EqualFold(m.To, b) || ascii.EqualFold(m.From, b) && ascii.EqualFold(m.To, a)
}

func setCharsetMap(s *scope, d *Directive) error {
	m := &CharsetMap{Pos: d.Pos, From: d.Args[0], To: d.Args[1], Back: map[rune]byte{}}
	all := s.settings.Charset.Sets
	all.add(m.From)
	all.add(m.To)
	switch {
	case ascii.EqualFold(m.From, m.To):
		return d.Pos.Errorf(`"charset_map" between the same charsets "%s" and "%s"`, m.From, m.To)
	case slices.ContainsFunc(all.Maps, func(other *CharsetMap) bool { return other.Joins(m.From, m.To) }):
		return d.Pos.Errorf(`duplicate "charset_map" between "%s" and "%s"`, m.From, m.To)
	case ascii.EqualFold(m.From, "utf-8"):
		return d.Pos.Errorf(`"charset_map" begins with utf-8, whose characters are no single bytes: name it second`)
	}
	for c := range m.Forth {
		m.Forth[c] = '?'
		if c < utf8.RuneSelf {
			m.Forth[c], m.Back[rune(c)] = rune(c), byte(c)
		}
	}
	for _, line := range d.Block {
		if err := m.line(line); err != nil {
			return err
		}
	}
	all.Maps = append(all.Maps, m)
	return nil
}

// line reads one pair of hexadecimal codes.
func (m *CharsetMap) line(d *Directive) error {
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
	to, ok := m.target(d.Args[0])
	if !ok {
		return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
	}
	m.Forth[from], m.Back[to] = to, byte(from)
	return nil
}

// target reads the code of a character in the second set: up to three bytes of UTF-8, or one.
func (m *CharsetMap) target(code string) (rune, bool) {
	if !m.ToUTF8() {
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

// check refuses a change of the character set for which there is no table.
func (c *CharsetSettings) check() error {
	from, to := c.Source.Value, c.Target.Value
	if from == "" || to == "" || hasVars(from) || hasVars(to) || ascii.EqualFold(from, to) {
		return nil
	}
	if slices.ContainsFunc(c.Sets.Maps, func(m *CharsetMap) bool { return m.Joins(from, to) }) {
		return nil
	}
	return c.Target.Pos.Errorf(`no "charset_map" between the charsets "%s" and "%s"`, from, to)
}
