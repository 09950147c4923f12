// Package manual searches the Markdown pages of weir's manual and renders them for a terminal. The documentation site uses the same
// index as `weir help`. Nothing is parsed before Load, so that the manual costs a serving process nothing.
package manual

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"unicode"
)

// ContentsPage is the name of the page whose tables list and describe the other pages.
const ContentsPage = "README"

// Manual is a set of pages.
type Manual struct {
	Pages []*Page
}

// Page is one Markdown file.
type Page struct {
	Name string // the path without ".md", such as "guides/caching"

	description string     // from the table of contents
	sections    []*Section // never empty; the first has the page's title and introduction
}

// Section is a heading and the text up to the next one.
type Section struct {
	Page    *Page
	Heading string
	Anchor  string // as on GitHub

	level  int
	blocks []block
}

// Load parses the Markdown files in files.
func Load(files fs.FS) (*Manual, error) {
	m := &Manual{}
	err := fs.WalkDir(files, ".", func(file string, _ fs.DirEntry, err error) error {
		name, isMarkdown := strings.CutSuffix(file, ".md")
		if err != nil || !isMarkdown {
			return err
		}
		text, err := fs.ReadFile(files, file)
		if err != nil {
			return err
		}
		m.Pages = append(m.Pages, parsePage(name, string(text)))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading the manual: %w", err)
	}
	m.describePages()
	return m, nil
}

// describePages gives each page the text of its row in the table of contents.
func (m *Manual) describePages() {
	contents := m.Page(ContentsPage)
	if contents == nil {
		return
	}
	for _, section := range contents.sections {
		for _, b := range section.blocks {
			for _, row := range b.rows {
				renderInline(row[0], func(label, target string) string {
					if page := m.Page(target); page != nil {
						page.description = plainText(strings.Join(row, " "))
					}
					return label
				})
			}
		}
	}
}

// Page returns the page with the given name, which may end in ".md", or nil if there is none.
func (m *Manual) Page(name string) *Page {
	name = strings.TrimSuffix(name, ".md")
	if i := slices.IndexFunc(m.Pages, func(p *Page) bool { return p.Name == name }); i >= 0 {
		return m.Pages[i]
	}
	return nil
}

func parsePage(name, text string) *Page {
	blocks := parseBlocks(text)
	if len(blocks) == 0 || blocks[0].kind != headingBlock {
		blocks = slices.Insert(blocks, 0, block{kind: headingBlock, level: 1, lines: []string{path.Base(name)}})
	}
	page := &Page{Name: name}
	uses := map[string]int{}
	var section *Section
	for _, b := range blocks {
		if b.kind != headingBlock {
			section.blocks = append(section.blocks, b)
			continue
		}
		heading := b.text()
		anchor := strings.Map(anchorRune, heading)
		section = &Section{Page: page, Heading: heading, Anchor: anchor, level: b.level}
		if n := uses[anchor]; n > 0 {
			section.Anchor = fmt.Sprintf("%s-%d", anchor, n)
		}
		uses[anchor]++
		page.sections = append(page.sections, section)
	}
	return page
}

// anchorRune maps a character of a heading to that of its anchor, or to -1 if the anchor omits it.
func anchorRune(c rune) rune {
	switch {
	case c == ' ':
		return '-'
	case unicode.IsLetter(c), unicode.IsNumber(c), c == '_', c == '-':
		return unicode.ToLower(c)
	}
	return -1
}

// Title returns the page's first heading.
func (p *Page) Title() string { return p.sections[0].Heading }

// Anchors returns the anchors of the sections below the title.
func (p *Page) Anchors() (anchors []string) {
	for _, s := range p.sections[1:] {
		anchors = append(anchors, s.Anchor)
	}
	return anchors
}

// Section returns the section with the given anchor, or nil if there is none. The empty anchor is the top of the page.
func (p *Page) Section(anchor string) *Section {
	if i := slices.IndexFunc(p.sections, func(s *Section) bool { return anchor == "" || s.Anchor == anchor }); i >= 0 {
		return p.sections[i]
	}
	return nil
}

func (s *Section) isTop() bool { return s == s.Page.sections[0] }

// Title returns the title of the page, followed by the heading of the section.
func (s *Section) Title() string {
	if s.isTop() {
		return s.Heading
	}
	return s.Page.Title() + " > " + s.Heading
}

// text returns the section's text without markup.
func (s *Section) text() string {
	var parts []string
	for _, b := range s.blocks {
		parts = append(parts, b.text())
	}
	return strings.Join(parts, " ")
}
