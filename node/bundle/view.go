package bundle

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/weir-lb/weir/config"
)

// FileView is a file of a configuration bundle, with its secrets removed for display.
type FileView struct {
	Name   string `json:"name"`
	Bytes  int    `json:"bytes"`
	Hidden bool   `json:"hidden,omitempty"`
	Text   string `json:"text,omitempty"` // empty if Hidden
}

// RedactedFiles returns the bundle's files for display, main file first. It omits the contents of those marked Hidden,
// such as keys.
func (b *Bundle) RedactedFiles() (list []FileView) {
	flow := config.NewSecretFlow(b.shownFiles()...)
	for _, f := range b.Files {
		view := FileView{Name: f.Name, Bytes: len(f.Data), Hidden: !f.isShown()}
		at := len(list)
		if !view.Hidden {
			view.Text = string(flow.Redactor(b.absPathOf(f.Name)).Redact(f.Data))
		}
		if f.Name == b.Main {
			at = 0
		}
		list = slices.Insert(list, at, view)
	}
	return list
}

// text returns the content of a text file in UTF-8.
func (f *File) text() []byte { return config.DecodeText(f.Data) }

func (f *File) isShown() bool { return !f.Hidden && !hasOversizedDirective(f.text()) }

// shownFiles returns the files whose text is displayed, with absolute names.
func (b *Bundle) shownFiles() (list []config.File) {
	for _, f := range b.Files {
		if f.isShown() {
			list = append(list, config.File{Name: b.absPathOf(f.Name), Text: f.Data})
		}
	}
	return list
}

// Kinds of changes to a file.
const (
	FileAdded   = "added"
	FileRemoved = "removed"
	FileChanged = "changed"
)

// FileChange describes how a file differs between two bundles.
type FileChange struct {
	Name   string `json:"name"`
	Change string `json:"change"`           // Added, Removed or Changed
	Hidden bool   `json:"hidden,omitempty"` // the difference is confidential or the file is too large, so Diff is empty
	Diff   string `json:"diff,omitempty"`   // the hunks of a unified diff, and a note if the line ends differ
}

// Diff returns the files that differ, sorted by name. from may be nil.
func Diff(from, to *Bundle) []FileChange {
	if from == nil {
		from = &Bundle{}
	}
	var names []string
	for _, f := range slices.Concat(from.Files, to.Files) {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	changes := []FileChange{}
	// A value that is secret in either version is hidden in both.
	flow := config.NewSecretFlow(slices.Concat(from.shownFiles(), to.shownFiles())...)
	for _, name := range slices.Compact(names) {
		before := from.find(name)
		after := to.find(name)
		c := FileChange{Name: name, Change: FileChanged}
		switch {
		case before == nil:
			before = &File{}
			c.Change = FileAdded
		case after == nil:
			after = &File{}
			c.Change = FileRemoved
		case bytes.Equal(before.Data, after.Data):
			continue
		}
		c.Diff = diffFile(flow.Redactor(from.absPathOf(name), to.absPathOf(name)), before, after)
		c.Hidden = c.Diff == "" && len(before.Data)+len(after.Data) > 0
		changes = append(changes, c)
	}
	return changes
}

// diffFile returns the text for FileChange.Diff. Line ends are invisible in hunks, so a note describes their change.
func diffFile(redactor *config.Redactor, before, after *File) string {
	oldText := before.text()
	newText := after.text()
	if bytes.Equal(oldText, newText) && !bytes.Equal(before.Data, after.Data) {
		return "\\ only the encoding or the byte-order mark differs\n"
	}
	if !bytes.Equal(oldText, newText) && bytes.Equal(withLF(oldText), withLF(newText)) {
		return lineEndsNote("only the line ends differ", oldText, newText)
	}
	if before.Hidden || after.Hidden || isTooLargeToDiff(oldText, newText) {
		return ""
	}
	note := ""
	oldEnds := lineEndsOf(oldText)
	if newEnds := lineEndsOf(newText); oldEnds != newEnds && oldEnds != "" && newEnds != "" {
		note = lineEndsNote("the line ends differ too", oldText, newText)
		oldText = withLF(oldText)
		newText = withLF(newText)
	}
	oldText, newText = redactor.RedactChange(oldText, newText)
	unified := string(diff.Diff("", oldText, "", newText))
	if unified == "" {
		return ""
	}
	return unified[strings.Index(unified, "\n@@")+1:] + note
}

// A serving node displays files that no validation has accepted, and needs about 100 bytes for each of their lines and for
// each word of a directive. These limits keep that below about 50 MB.
const (
	maxLinesInDiff      = 400_000 // of both versions of a file together
	maxWordsInDirective = 250_000
)

func isTooLargeToDiff(before, after []byte) bool {
	lines := bytes.Count(before, []byte("\n")) + bytes.Count(after, []byte("\n"))
	return lines > maxLinesInDiff || hasOversizedDirective(before) || hasOversizedDirective(after)
}

// hasOversizedDirective reports whether text has too many words in a row for the lexer, which keeps those of a directive or a
// comment. It allocates nothing.
func hasOversizedDirective(text []byte) bool {
	words := 0
	inWord := false
	for _, c := range text {
		switch c {
		case ';', '{', '}':
			words = 0
			inWord = false
		case ' ', '\t', '\r', '\n', '#', '"', '\'':
			inWord = false
		default:
			if !inWord {
				words++
			}
			inWord = true
		}
		if words > maxWordsInDirective {
			return true
		}
	}
	return false
}
