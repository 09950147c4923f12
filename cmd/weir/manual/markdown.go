package manual

import (
	"slices"
	"strings"
)

type blockKind int

const (
	paragraphBlock blockKind = iota // also a list item
	headingBlock
	codeBlock
	tableBlock
)

// block is an element of the subset of Markdown that the manual uses.
type block struct {
	kind   blockKind
	indent int
	level  int        // of a heading
	marker string     // of a list item, such as "- " or "1. "
	lines  []string   // of all but a table
	rows   [][]string // of a table, starting with its header
}

// text returns the block as one line without markup.
func (b block) text() string {
	switch b.kind {
	case codeBlock:
		return strings.Join(b.lines, " ")
	case tableBlock:
		return plainText(strings.Join(slices.Concat(b.rows...), " · "))
	}
	return plainText(strings.Join(b.lines, " "))
}

func parseBlocks(text string) (blocks []block) {
	var open *block // the block that the next line may continue
	start := func(b block) {
		blocks = append(blocks, b)
		open = &blocks[len(blocks)-1]
	}
	isIn := func(kind blockKind) bool { return open != nil && open.kind == kind }
	for raw := range strings.SplitSeq(text, "\n") {
		line := strings.TrimSpace(raw)
		indent := countLeading(raw, " ")
		level := countLeading(line, "#")
		marker := listMarker(line)
		switch {
		case isIn(codeBlock) && line == "```":
			open = nil
		case isIn(codeBlock):
			open.lines = append(open.lines, raw[min(indent, open.indent):])
		case strings.HasPrefix(line, "```"):
			start(block{kind: codeBlock, indent: indent})
		case line == "", line[0] == '<' && open == nil: // comments and other HTML are not shown
			open = nil
		case strings.HasPrefix(line[level:], " "):
			start(block{kind: headingBlock, level: level, lines: []string{line[level+1:]}})
		case line[0] == '|' && isIn(tableBlock):
			if strings.Trim(line, "|-: ") != "" {
				open.rows = append(open.rows, splitRow(line))
			}
		case line[0] == '|':
			start(block{kind: tableBlock, indent: indent, rows: [][]string{splitRow(line)}})
		case isIn(paragraphBlock) && marker == "":
			open.lines = append(open.lines, line)
		default:
			start(block{kind: paragraphBlock, indent: indent, marker: marker, lines: []string{line[len(marker):]}})
		}
	}
	return blocks
}

func countLeading(s, characters string) int { return len(s) - len(strings.TrimLeft(s, characters)) }

// listMarker returns the bullet or number that starts a list item, or "". Three digits are a status code at the end of a sentence.
func listMarker(line string) string {
	digits := countLeading(line, "0123456789")
	isNumbered := digits > 0 && digits < 3 && strings.HasPrefix(line[digits:], ". ")
	if isNumbered || strings.HasPrefix(line, "- ") {
		return line[:digits+2]
	}
	return ""
}

// splitRow returns the cells of a table row, of which there is at least one.
func splitRow(line string) []string {
	const escapedBar = "\n" // cannot occur within a line
	line = strings.ReplaceAll(line[1:], `\|`, escapedBar)
	cells := strings.Split(strings.TrimSuffix(line, "|"), "|")
	for i, cell := range cells {
		cells[i] = strings.TrimSpace(strings.ReplaceAll(cell, escapedBar, "|"))
	}
	return cells
}

// plainText removes all inline markup.
func plainText(text string) string {
	return strings.ReplaceAll(renderInline(text, func(label, _ string) string { return label }), "`", "")
}

// renderInline removes bold markers and escapes, and replaces each link with the result of link. Code keeps its backquotes.
func renderInline(text string, link func(label, target string) string) string {
	var out strings.Builder
	for {
		i := strings.IndexAny(text, "`*\\![")
		if i < 0 {
			return out.String() + text
		}
		out.WriteString(text[:i])
		text = text[i:]
		label, target, rest, isLink := cutLink(strings.TrimPrefix(text, "!"))
		switch {
		case isLink && text[0] == '!':
			out.WriteString("(Figure: " + label + ")")
		case isLink:
			out.WriteString(link(label, target))
		case text[0] == '`':
			end := strings.IndexByte(text[1:], '`') + 2
			out.WriteString(text[:end])
			rest = text[end:]
		case strings.HasPrefix(text, "**"):
			rest = text[2:]
		case text[0] == '\\' && len(text) > 1:
			out.WriteByte(text[1])
			rest = text[2:]
		default:
			out.WriteByte(text[0])
			rest = text[1:]
		}
		text = rest
	}
}

// cutLink parses "[label](target)" at the start of text.
func cutLink(text string) (label, target, rest string, ok bool) {
	if !strings.HasPrefix(text, "[") {
		return "", "", "", false
	}
	label, rest, ok = strings.Cut(text[1:], "](")
	if !ok || strings.LastIndexByte(label, '[') > strings.LastIndexByte(label, ']') {
		return "", "", "", false
	}
	target, rest, ok = strings.Cut(rest, ")")
	return label, target, rest, ok
}
