package configtest

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/dryrun"
)

// Sandbox serves the requests of tests; see lb.Sandbox.
type Sandbox interface {
	Do(*dryrun.Request) (*dryrun.Result, error)
	SecretMask() *config.SecretMask
	// OutsideInclude returns the name of an included file that must not be quoted, or "".
	OutsideInclude() string
}

// Failure is a test that has failed.
type Failure struct {
	Request  string    `json:"request"`
	Problems []Problem `json:"problems"`
	Steps    []string  `json:"steps"`
}

// Run returns nil if the test passes. A Failure has none of the configuration's secrets, because it ends up in the logs of CI jobs.
func (t *Test) Run(s Sandbox) *Failure {
	mask := s.SecretMask()
	f := &Failure{Request: mask.HideInText(t.request.Method + " " + t.request.URL), Steps: []string{}}
	hideValue := mask.HideInValue
	hideText := mask.HideInText
	if s.OutsideInclude() != "" { // variables can carry any part of that file anywhere
		hideValue = func(string) string { return "(hidden)" }
		hideText = func(string) string { return "the details are hidden, because " + describeOutsideInclude(s) }
	}
	result, err := s.Do(&t.request)
	if err != nil {
		f.Problems = []Problem{{File: t.pos.File, Line: t.pos.Line, Message: hideText(err.Error())}}
		return f
	}
	for i := range t.expectations {
		e := &t.expectations[i]
		if actual, ok := e.check(result, hideValue); !ok {
			f.Problems = append(f.Problems, Problem{
				File:     t.pos.File,
				Line:     e.line,
				Message:  fmt.Sprintf("%s: expected %s, got %s", e.label(), e.expected(mask), actual),
				Expected: e.expected(mask),
				Actual:   actual,
			})
		}
	}
	if f.Problems == nil {
		return nil
	}
	for _, step := range result.Steps {
		f.Steps = append(f.Steps, hideText(step))
	}
	if s.OutsideInclude() != "" {
		f.Steps = slices.Compact(f.Steps)
	}
	return f
}

func describeOutsideInclude(s Sandbox) string {
	return s.OutsideInclude() + ` is outside the checkout and the node's "read" and "local" directories; run the command without -c`
}
