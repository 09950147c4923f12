package admin

import (
	"strings"
	"time"
)

// Severity says how urgent a problem is.
type Severity string

// Severity levels, worst first.
const (
	Critical Severity = "critical" // clients are affected, or changes are rejected
	Warning  Severity = "warning"  // redundancy is reduced, or clients will be affected
	Notice   Severity = "notice"
	OK       Severity = "ok"
)

// Severities returns the severities of problems and notices, worst first.
func Severities() []Severity { return []Severity{Critical, Warning, Notice} }

// Problem is a problem or a notice of the health summary.
type Problem struct {
	ID        string    `json:"id"` // unchanged for as long as the problem lasts
	Kind      string    `json:"kind"`
	Severity  Severity  `json:"severity"`
	Component string    `json:"component"`        // traffic, upstream, node, cluster or certificate
	Object    string    `json:"object,omitempty"` // what is affected: a virtual server, upstream, node, virtual IP or certificate file
	Nodes     []string  `json:"nodes,omitempty"`  // the nodes that observe the problem
	Since     time.Time `json:"since,omitzero"`
	Text      string    `json:"text"`
	Cause     string    `json:"cause"`
	Action    string    `json:"action"` // the remedy suggested to the operator

	// MinDuration is how long a node must observe the problem before it reports it, because planned changes cause it briefly.
	MinDuration time.Duration `json:"-"`
}

// Description returns the problem with its cause.
func (p *Problem) Description() string { return strings.TrimSuffix(p.Text+": "+p.Cause, ": ") }

// ProblemKind is what all problems of one kind have in common.
type ProblemKind struct {
	Severity  Severity // a problem may override it
	Component string
	Action    string
}

// ProblemKinds holds the kinds of problems that a feature reports, by name.
type ProblemKinds map[string]ProblemKind

// New returns a problem. The kind, the object and the optional parts form its ID.
func (kinds ProblemKinds) New(kind, object, text, cause string, parts ...string) Problem {
	k := kinds[kind]
	return Problem{
		ID:        strings.TrimSuffix(strings.Join(append([]string{kind, object}, parts...), "/"), "/"),
		Kind:      kind,
		Severity:  k.Severity,
		Component: k.Component,
		Object:    object,
		Text:      text,
		Cause:     cause,
		Action:    k.Action,
	}
}

// FormatUTC formats a time for the text of a problem.
func FormatUTC(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
