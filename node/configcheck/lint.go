package configcheck

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/configlint"
	"github.com/weir-lb/weir/node/bundle"
)

// LintReport is the result of Lint.
type LintReport struct {
	Valid       bool          `json:"valid"` // there are no errors, so the rules have run
	Errors      []Finding     `json:"errors"`
	Warnings    []Finding     `json:"warnings"`
	Findings    []LintFinding `json:"findings"`
	Differences []Difference  `json:"differences"`
}

// LintFinding is one occurrence of a risky pattern.
type LintFinding struct {
	Finding
	Rule string `json:"rule"`
	Fix  string `json:"fix"`
}

// Difference is a place at which weir behaves differently from nginx.
type Difference struct {
	Finding
	Topic   string `json:"topic"`
	Restore string `json:"restore,omitempty"` // how to get nginx's behavior
}

// Lint loads the file at path like Load, and lists its risky patterns and its differences from nginx.
// The file may also be the contents of an http block.
func Lint(path string, o Options) *LintReport {
	r := newReporter(path)
	sandbox, loaded := Load(path, LoadOptions{Options: o})
	var wrapper string
	if rejects(loaded, "server") || rejects(loaded, "upstream") {
		files := wrapInHTTPBlock(r.mainFile)
		s, report := Load(files.MainFile(), LoadOptions{Options: o, Packed: files})
		if !rejects(report, "http") && !rejects(report, "stream") {
			wrapper = files.MainFile()
			sandbox = s
			loaded = report
			r.addWarning(&config.Error{Msg: "the file has no http block; lint the main file to take the inherited settings into account"})
		}
	}
	report := &LintReport{
		Valid:       sandbox != nil,
		Errors:      loaded.Errors,
		Warnings:    append(r.report.Warnings, loaded.Warnings...),
		Findings:    []LintFinding{},
		Differences: []Difference{},
	}
	if sandbox == nil {
		return report
	}
	defer sandbox.Close()
	cfg := sandbox.Config
	hide := func(pos config.Pos, message string) string {
		return sandbox.outside.hide(pos.File, sandbox.secretMask.HideInText(message))
	}
	for _, w := range cfg.Warnings {
		warning := r.findingOf(&config.Error{Msg: w.Msg, File: w.Pos.File, Line: w.Pos.Line, Hint: w.Hint})
		warning.Message = hide(w.Pos, warning.Message)
		report.Warnings = append(report.Warnings, warning)
	}
	at := func(pos config.Pos, message string) Finding {
		return Finding{File: r.display(pos.File), Line: pos.Line, Message: hide(pos, message)}
	}
	tree := cfg.ParseTree()
	for _, f := range configlint.Findings(cfg, tree) {
		if wrapper == "" || f.Rule != configlint.MissingResolverRule { // the real http block may have one
			report.Findings = append(report.Findings, LintFinding{Finding: at(f.Pos, f.Message), Rule: f.Rule, Fix: hide(f.Pos, f.Fix)})
		}
	}
	for _, d := range configlint.Differences(cfg, tree) {
		if d.Pos.File != wrapper {
			report.Differences = append(report.Differences, Difference{Finding: at(d.Pos, d.Message), Topic: d.Topic, Restore: d.Restore})
		}
	}
	return report
}

// rejects reports whether a directive was found in the wrong block.
func rejects(r *Report, directive string) bool {
	return slices.ContainsFunc(r.Errors, func(f Finding) bool {
		return strings.HasPrefix(f.Message, `"`+directive+`" directive is not allowed here`)
	})
}

// wrapInHTTPBlock returns a main file that includes the file at path in its http block.
func wrapInHTTPBlock(path string) *bundle.Bundle {
	const name = "(http block)"
	dir := filepath.Dir(path)
	if slices.Contains([]string{"conf.d", "sites-available", "sites-enabled"}, filepath.Base(dir)) { // for relative includes
		dir = filepath.Dir(dir)
	}
	literal := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "*", "[*]", "?", "[?]", "[", "[[]").Replace(path)
	return &bundle.Bundle{Dir: dir, Main: name, Files: []bundle.File{{Name: name, Data: []byte(`http { include "` + literal + `"; }`)}}}
}
