package configtest

import (
	"fmt"

	"github.com/weir-lb/weir/internal/dryrun"
)

// Sandbox serves the requests of tests; see lb.Sandbox.
type Sandbox interface {
	Do(*dryrun.Request) (*dryrun.Result, error)
}

// Failure is a test that has failed.
type Failure struct {
	Request  string    `json:"request"`
	Problems []Problem `json:"problems"`
	Steps    []string  `json:"steps"`
}

// Run returns nil if the test passes.
func (t *Test) Run(s Sandbox) *Failure {
	f := &Failure{Request: t.request.Method + " " + t.request.URL, Steps: []string{}}
	result, err := s.Do(&t.request)
	if err != nil {
		f.Problems = []Problem{{File: t.pos.File, Line: t.pos.Line, Message: err.Error()}}
		return f
	}
	for i := range t.expectations {
		e := &t.expectations[i]
		if actual, ok := e.check(result); !ok {
			f.Problems = append(f.Problems, Problem{
				File:     t.pos.File,
				Line:     e.line,
				Message:  fmt.Sprintf("%s: expected %s, got %s", e.label(), e.expected(), actual),
				Expected: e.expected(),
				Actual:   actual,
			})
		}
	}
	if f.Problems == nil {
		return nil
	}
	f.Steps = result.Steps
	return f
}
