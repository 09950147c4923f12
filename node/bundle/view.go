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
	redactor := config.NewRedactor()
	for _, f := range b.Files {
		view := FileView{Name: f.Name, Bytes: len(f.Data), Hidden: f.Hidden}
		at := len(list)
		if !f.Hidden {
			view.Text = string(redactor.Redact(f.Data))
		}
		if f.Name == b.Main {
			at = 0
		}
		list = slices.Insert(list, at, view)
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
	Hidden bool   `json:"hidden,omitempty"` // the difference is confidential, so Diff is empty
	Diff   string `json:"diff,omitempty"`   // the hunks of a unified diff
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
	redactor := config.NewRedactor()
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
		if !before.Hidden && !after.Hidden {
			oldText, newText := redactor.RedactChange(before.Data, after.Data)
			unified := string(diff.Diff("", oldText, "", newText))
			c.Diff = unified[strings.Index(unified, "\n@@")+1:]
		}
		c.Hidden = c.Diff == "" && len(before.Data)+len(after.Data) > 0
		changes = append(changes, c)
	}
	return changes
}
