package manual

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// lineWidth is the width at which text is wrapped. Code is not wrapped, so that it can be copied.
const lineWidth = 80

// Command returns the command line that prints the section.
func (s *Section) Command() string {
	if s.isTop() {
		return helpCommand(s.Page.Name, "")
	}
	return helpCommand(s.Page.Name, s.Anchor)
}

// helpCommand makes the anchor a separate argument, because "#" is special in some shells.
func helpCommand(page, anchor string) string {
	return strings.TrimSpace("weir help " + page + " " + anchor)
}

// Render returns the section and its subsections as plain text. Links are numbered, and listed at the end.
func (s *Section) Render() string {
	r := renderer{page: s.Page}
	r.writeSection(s, s.Title(), "=")
	for _, next := range s.Page.sections[slices.Index(s.Page.sections, s)+1:] {
		if next.level <= s.level {
			break
		}
		r.out.WriteString("\n")
		r.writeSection(next, next.Heading, "-")
	}
	if len(r.links) > 0 {
		r.out.WriteString("\n")
	}
	for i, link := range r.links {
		fmt.Fprintf(&r.out, "[%d] %s\n", i+1, link)
	}
	return r.out.String()
}

type renderer struct {
	page  *Page
	out   strings.Builder
	links []string
}

func (r *renderer) writeSection(s *Section, heading, underline string) {
	fmt.Fprintf(&r.out, "%s\n%s\n", heading, strings.Repeat(underline, min(utf8.RuneCountInString(heading), lineWidth)))
	for i, b := range s.blocks {
		continuesList := i > 0 && b.marker != "" && s.blocks[i-1].marker != ""
		if !continuesList {
			r.out.WriteString("\n")
		}
		indent := strings.Repeat(" ", b.indent)
		switch b.kind {
		case codeBlock:
			r.writeCode(indent+"    ", b.lines)
		case tableBlock:
			r.writeTable(indent+"  ", b.rows[0], b.rows[1:])
		default:
			r.writeWrapped(indent+b.marker, strings.Join(b.lines, " "))
		}
	}
}

func (r *renderer) writeCode(indent string, lines []string) {
	if slices.Contains(lines, "EOF") {
		indent = "" // a pasted here-document would not end at an indented delimiter
	}
	for _, line := range lines {
		r.out.WriteString(strings.TrimRight(indent+line, " ") + "\n")
	}
}

// writeTable writes each row as a term with labeled values, because most tables are wider than a terminal.
func (r *renderer) writeTable(indent string, header []string, rows [][]string) {
	for _, row := range rows {
		r.writeWrapped(indent, row[0])
		for i := 1; i < min(len(row), len(header)); i++ {
			if row[i] != "" {
				r.writeWrapped(indent+"    ", strings.TrimPrefix(header[i]+": ", ": ")+row[i])
			}
		}
	}
}

// writeWrapped writes Markdown text after prefix, and aligns further lines with the end of the prefix.
func (r *renderer) writeWrapped(prefix, text string) {
	r.out.WriteString(prefix)
	column := len(prefix)
	for i, word := range strings.Fields(renderInline(text, r.numberLink)) {
		width := utf8.RuneCountInString(word)
		if i > 0 && column+width >= lineWidth {
			r.out.WriteString("\n" + strings.Repeat(" ", len(prefix)))
			column = len(prefix)
		} else if i > 0 {
			r.out.WriteString(" ")
			column++
		}
		r.out.WriteString(word)
		column += width
	}
	r.out.WriteString("\n")
}

func (r *renderer) numberLink(label, target string) string {
	link := r.describeTarget(target)
	if !slices.Contains(r.links, link) {
		r.links = append(r.links, link)
	}
	return fmt.Sprintf("%s[%d]", label, slices.Index(r.links, link)+1)
}

// describeTarget returns how to follow a link from a terminal.
func (r *renderer) describeTarget(target string) string {
	if strings.Contains(target, ":") {
		return target
	}
	file, anchor, _ := strings.Cut(target, "#")
	if file == "" {
		return helpCommand(r.page.Name, anchor)
	}
	file = path.Join(path.Dir(r.page.Name), file)
	if name, isPage := strings.CutSuffix(file, ".md"); isPage && !strings.HasPrefix(file, "../") {
		return helpCommand(name, anchor)
	}
	return path.Join("docs", file) + " in weir's source"
}
