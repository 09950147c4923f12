package configcheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/configdiff"
)

// EffectiveDiff is the difference in behavior between two configurations.
type EffectiveDiff struct {
	Groups   []configdiff.Group `json:"groups"`
	Warnings []string           `json:"warnings"` // what was not compared, and the edited locations that have no effect
}

// Loaded is a configuration that is ready to be compared. It has not been compiled, so it needs no file but its includes.
type Loaded struct {
	Config *config.Config

	loader   *sandboxLoader
	newFiles map[string]bool // see configdiff.Input
	unread   []string        // the includes that count as empty
}

// DiffFiles compares two files, which are both complete configurations or both versions of the shared one.
func DiffFiles(ctx context.Context, oldPath, newPath string, o Options) (*EffectiveDiff, error) {
	if o.OwnFile != "" || o.LocalDir != "" {
		return DiffAsVersions(ctx, oldPath, newPath, o)
	}
	before, oldErr := LoadForDiff(oldPath, o, false)
	after, newErr := LoadForDiff(newPath, o, false)
	if (oldErr != nil && before.loader.looksLikeVersion) || (newErr != nil && after.loader.looksLikeVersion) {
		return DiffAsVersions(ctx, oldPath, newPath, o)
	}
	if err := cmp.Or(oldErr, newErr); err != nil {
		return nil, err
	}
	return Diff(ctx, before, after)
}

// DiffAsVersions compares only the http and stream blocks of two files.
func DiffAsVersions(ctx context.Context, oldPath, newPath string, o Options) (*EffectiveDiff, error) {
	before, oldErr := LoadForDiff(oldPath, o, true)
	after, newErr := LoadForDiff(newPath, o, true)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return nil, err
	}
	return Diff(ctx, before, after)
}

// LoadForDiff loads a complete configuration, or a version of the shared one. The result is not nil, even after an error.
func LoadForDiff(path string, o Options, asVersion bool) (*Loaded, error) {
	return LoadSnapshotForDiff(path, nil, o, asVersion)
}

// LoadSnapshotForDiff is LoadForDiff for the files that a node has loaded, by name. If snapshot is nil, they are read from the disk.
func LoadSnapshotForDiff(path string, snapshot map[string][]byte, o Options, asVersion bool) (*Loaded, error) {
	l := newSandboxLoader(path, LoadOptions{Options: o})
	l.snapshot = snapshot
	loaded := &Loaded{loader: l}
	if !asVersion {
		cfg, err := config.Load(config.Options{
			File: l.mainFile, Prefix: l.Prefix, Globals: l.Globals, DefaultPort: rootPort, ReadFile: l.Include, Glob: l.Glob,
		})
		return loaded, loaded.finish(cfg, err)
	}
	if !l.loadOwnFile() {
		return loaded, loaded.firstError()
	}
	return loaded, loaded.finish(l.loadVersion())
}

// finish takes the result of loading.
func (l *Loaded) finish(cfg *config.Config, err error) error {
	if failed, ok := errors.AsType[*config.LoadError](err); ok {
		for _, e := range failed.Config.Errors {
			l.loader.addError(e)
		}
		return l.firstError()
	}
	if err != nil {
		return err
	}
	l.Config = cfg
	for _, f := range cfg.Files {
		if f.Text == nil && l.loader.IsNodeLocal(f.Name) {
			l.unread = append(l.unread, f.Name)
		}
	}
	return nil
}

func (l *Loaded) firstError() error {
	return &InvalidError{Finding: l.loader.finish().Errors[0]}
}

// InvalidError is the first error in a configuration that was to be compared.
type InvalidError struct{ Finding }

// Error implements error.
func (e *InvalidError) Error() string { return e.Position() + ": " + e.Message }

func (l *Loaded) dir() string { return strings.TrimSuffix(filepath.Dir(l.loader.mainFile), "/") + "/" }

func (l *Loaded) input() configdiff.Input {
	return configdiff.Input{Config: l.Config, Dirs: []string{l.dir(), l.Config.Prefix}, NewFiles: l.newFiles}
}

// Diff compares two configurations by behavior.
func Diff(ctx context.Context, before, after *Loaded) (*EffectiveDiff, error) {
	if after.newFiles == nil {
		after.newFiles = changedCopies(before, after)
	}
	outside := cmp.Or(before.loader.findOutsideInclude(before.Config), after.loader.findOutsideInclude(after.Config))
	report, err := configdiff.Compare(ctx, before.input(), after.input())
	if err != nil && outside != "" && ctx.Err() == nil {
		return nil, errors.New(outside + ": " + outsideMessage)
	}
	if err != nil {
		return nil, before.Config.RedactError(after.Config.RedactError(err))
	}
	d := &EffectiveDiff{Groups: report.Groups, Warnings: []string{}}
	if change, differs := compareUnread(before, after); differs {
		d.addChange(change)
	}
	for _, g := range d.Groups {
		for i := range g.Locations {
			g.Locations[i].File = after.loader.display(g.Locations[i].File)
		}
	}
	for _, l := range []*Loaded{before, after} {
		for _, f := range l.loader.finish().Warnings {
			d.addWarning(f.Message)
		}
		for _, warning := range l.unusedCopies() {
			d.addWarning(l.loader.outside.hide("", warning))
		}
	}
	if outside != "" && len(d.Groups) > 0 {
		d.hideTexts()
		d.addWarning(`the details are hidden, because the include ` + outside +
			` is outside the checkout and the node's "read" and "local" directories; to see them, run the command without -c`)
	}
	for _, l := range report.Ineffective {
		text := fmt.Sprintf("%s of server %s has no effect: %s", l.Location.Location, l.Location.Server, l.Reason)
		if outside != "" {
			text = "this location has no effect"
		}
		d.addWarning(config.Pos{File: after.loader.display(l.Location.File), Line: l.Location.Line}.String() + ": " + text)
	}
	return d, nil
}

func (d *EffectiveDiff) addWarning(text string) {
	if !slices.Contains(d.Warnings, text) {
		d.Warnings = append(d.Warnings, text)
	}
}

// addChange adds a change whose locations are unknown.
func (d *EffectiveDiff) addChange(c configdiff.Change) {
	d.Groups = append(d.Groups, configdiff.Group{Changes: []configdiff.Change{c}, Locations: []configdiff.Location{{Location: "any location"}}})
}

// hideTexts keeps only the kinds and the positions of the changes. Any text may come from an outside file.
func (d *EffectiveDiff) hideTexts() {
	for _, g := range d.Groups {
		for i, c := range g.Changes {
			g.Changes[i] = configdiff.Change{Category: c.Category, Effect: c.Effect, Setting: "(hidden)"}
		}
		for i, l := range g.Locations {
			g.Locations[i] = configdiff.Location{Location: "(hidden)", File: l.File, Line: l.Line}
		}
	}
}

// compareUnread compares the names of the includes that this machine lacks.
func compareUnread(before, after *Loaded) (change configdiff.Change, differs bool) {
	onlyIn := func(a, b *Loaded) string {
		return strings.Join(slices.DeleteFunc(slices.Clone(a.unread), func(name string) bool { return slices.Contains(b.unread, name) }), " ")
	}
	change = configdiff.Change{
		Category: configdiff.Other,
		Setting:  "include",
		Before:   onlyIn(before, after),
		After:    onlyIn(after, before),
		Detail:   "this machine lacks the file, so its effect is unknown",
	}
	return change, change.Before != change.After
}

// changedCopies returns the certificates, password files and the like that both directories have, with different contents.
func changedCopies(before, after *Loaded) map[string]bool {
	changed := map[string]bool{}
	if before.dir() == after.dir() {
		return changed
	}
	for _, f := range after.Config.NamedFiles() {
		name, isBelow := strings.CutPrefix(f.Path, after.dir())
		if _, known := changed[f.Path]; known || !isBelow || f.Use == config.FileLog || f.Use == config.FileOutput {
			continue
		}
		oldData, oldErr := config.ReadFile(before.dir() + name)
		newData, newErr := config.ReadFile(f.Path)
		changed[f.Path] = oldErr == nil && newErr == nil && !bytes.Equal(oldData, newData)
	}
	maps.DeleteFunc(changed, func(_ string, differs bool) bool { return !differs })
	return changed
}

// unusedCopies warns of a copied directory whose absolute includes still lead to the original, so that an edit of the copy has no effect.
func (l *Loaded) unusedCopies() (warnings []string) {
	isRead := map[string]bool{}
	for _, f := range l.Config.Files {
		isRead[f.Name] = true
	}
	for _, f := range l.Config.Files {
		parts := strings.Split(f.Name, "/")
		for i := 1; i < len(parts) && l.loader.packed == nil && !strings.HasPrefix(f.Name, l.dir()); i++ {
			path := l.dir() + strings.Join(parts[i:], "/")
			text, err := config.ReadFile(path)
			if err != nil {
				continue
			}
			if !isRead[path] && !bytes.Equal(config.NormalizeFileText(text), config.NormalizeFileText(f.Text)) {
				warnings = append(warnings, fmt.Sprintf("%s includes %s, not its copy %s; to compare the copy, make the include relative",
					l.loader.display(l.loader.mainFile), f.Name, l.loader.display(path)))
			}
			break
		}
	}
	return warnings
}
