package ingress

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/weir-lb/weir/discovery/kube"
)

// Outcome is what weir does with an annotation or another part of an object.
type Outcome string

// The outcomes, from the best to the worst.
const (
	Supported Outcome = "supported"
	Different Outcome = "different" // it works, but not exactly as in ingress-nginx
	Ignored   Outcome = "ignored"
	Warning   Outcome = "warning" // something that it needs is missing or taken
	Closed    Outcome = "closed"  // its paths return 503
)

// Finding is the outcome of one part of an object.
type Finding struct {
	Subject string  `json:"subject"` // an annotation without the common prefix, a key, a path or a host
	Outcome Outcome `json:"outcome"`
	Message string  `json:"message,omitempty"`
}

// NeedsAttention reports whether the author of the object should know of f.
func (f Finding) NeedsAttention() bool { return f.Outcome != Supported && f.Outcome != Different }

// String returns the subject and the message.
func (f Finding) String() string { return f.Subject + ": " + f.Message }

// Report describes the translation of an Ingress or a ConfigMap.
type Report struct {
	Kind      string    `json:"kind"`
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	Skipped   string    `json:"skipped,omitempty"` // why the Ingress is not meant for this controller
	Findings  []Finding `json:"findings"`
}

// Ref returns the namespace and the name.
func (r *Report) Ref() kube.Ref { return kube.Ref{Namespace: r.Namespace, Name: r.Name} }

// IsClosed reports whether a path of the Ingress is closed.
func (r *Report) IsClosed() bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Outcome == Closed })
}

func newReport(kind string, ref kube.Ref, list findings) *Report {
	return &Report{Kind: kind, Namespace: ref.Namespace, Name: ref.Name, Findings: append([]Finding{}, list...)}
}

type findings []Finding

// maxFindings limits the findings of one object that close nothing.
const maxFindings = 500

// add records an outcome. It replaces Supported and Different for that subject.
func (list *findings) add(subject string, outcome Outcome, format string, args ...any) {
	f := Finding{Subject: printable(subject, 300), Outcome: outcome, Message: printable(fmt.Sprintf(format, args...), 500)}
	isFull := len(*list) >= maxFindings
	if isFull && (outcome != Closed || (*list)[len(*list)-1].Outcome == Closed) {
		return
	}
	i := slices.IndexFunc(*list, func(old Finding) bool { return old == f || (old.Subject == f.Subject && !old.NeedsAttention()) })
	if i >= 0 {
		(*list)[i] = f
		return
	}
	*list = append(*list, f)
}

// printable returns at most limit characters of a user's text, on one line that is safe for a terminal.
func printable(text string, limit int) string {
	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return unicode.ReplacementChar
		}
		return c
	}, fmt.Sprintf("%.*s", limit, text))
}
