package cli

import (
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// textTable formats text in aligned columns.
type textTable struct{ rows [][]string }

func (t *textTable) addRow(cells ...string) {
	for i, cell := range cells {
		cells[i] = escapeUnprintable(cell)
	}
	t.rows = append(t.rows, cells)
}

// escapeUnprintable escapes unprintable characters in Go syntax. Names come from configurations and other nodes, and must not
// inject terminal control sequences.
func escapeUnprintable(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }) {
		return text
	}
	var out strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			out.WriteRune(r)
			continue
		}
		quoted := strconv.QuoteRune(r)
		out.WriteString(quoted[1 : len(quoted)-1])
	}
	return out.String()
}

const (
	columnGap = 2
	// maxPaddedWidth is the most that a column is padded to, unless it can be wrapped. A longer cell shifts the rest of its row.
	maxPaddedWidth = 80
	// minWrappedWidth is the narrowest that a wrapped column may become.
	minWrappedWidth = 24
)

// write prints the table with left-aligned columns. On a terminal the widest column wraps. Elsewhere each row stays one
// line, for grep and awk.
func (t *textTable) write(w io.Writer) {
	_, _ = io.WriteString(w, t.format(terminalWidth(w))) // a broken pipe cannot be reported
}

// terminalWidth returns the number of columns of w, or 0 if it is not a terminal.
func terminalWidth(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// format returns the table for a screen of the given width, or 0 for none.
func (t *textTable) format(screenWidth int) string {
	widths := t.columnWidths()
	if len(widths) == 0 {
		return ""
	}
	widest := slices.Index(widths, slices.Max(widths))
	available := screenWidth
	for i, width := range widths {
		widths[i] = min(width, maxPaddedWidth)
		if i != widest {
			available -= widths[i] + columnGap
		}
	}
	rows := t.rows
	if available >= minWrappedWidth {
		wrapped := t.wrapColumn(widest, available)
		rows = wrapped.rows
		widths[widest] = min(wrapped.columnWidths()[widest], available)
	}
	var text strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			line.WriteString(cell)
			line.WriteString(strings.Repeat(" ", max(widths[i]-utf8.RuneCountInString(cell), 0)+columnGap))
		}
		text.WriteString(strings.TrimRight(line.String(), " "))
		text.WriteByte('\n')
	}
	return text.String()
}

// columnWidths returns the length of the longest cell in each column.
func (t *textTable) columnWidths() (widths []int) {
	for _, row := range t.rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	return widths
}

// wrapColumn returns t with the cells of one column continued on rows of their own.
func (t *textTable) wrapColumn(column, width int) (wrapped textTable) {
	for _, row := range t.rows {
		if column >= len(row) {
			wrapped.rows = append(wrapped.rows, row)
			continue
		}
		cells := slices.Clone(row)
		for _, line := range wrapAtSpaces(row[column], width) {
			cells[column] = line
			wrapped.rows = append(wrapped.rows, cells)
			cells = make([]string, column+1)
		}
	}
	return wrapped
}

// wrapAtSpaces splits text into lines of at most width characters. A longer word stays whole, so that it can be copied.
func wrapAtSpaces(text string, width int) (lines []string) {
	words := strings.Split(text, " ")
	line := words[0]
	for _, word := range words[1:] {
		if utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			lines = append(lines, line)
			line = word
		} else {
			line += " " + word
		}
	}
	return append(lines, line)
}
