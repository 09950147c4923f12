package notify

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/node/admin"
)

// The values of event.Event.
const (
	eventStart    = "start"
	eventChange   = "change"
	eventEnd      = "end"
	eventFailover = "failover"
	eventTest     = "test"
)

const (
	// maxEventBytes limits the JSON of the events of one run. One record may exceed it.
	maxEventBytes = hook.MaxStdin / 2
	// maxSummaryBytes keeps a summary within a mail header.
	maxSummaryBytes = 240
)

// message is the standard input of a program. docs/reference/notifications.md describes its fields.
type message struct {
	Cluster  string         `json:"cluster"`
	Node     string         `json:"node"`
	Time     time.Time      `json:"time"`
	Severity admin.Severity `json:"severity"`
	Summary  string         `json:"summary"`
	Events   []event        `json:"events"`
	Pending  int            `json:"pending"`
}

type event struct {
	Event   string `json:"event"`
	Summary string `json:"summary"`
	admin.Problem
	Ended       time.Time `json:"ended,omitzero"`
	Recurrences int       `json:"recurrences,omitempty"`
}

func (s *Service) newMessage() *message {
	m := &message{Time: time.Now().UTC().Truncate(time.Millisecond), Severity: admin.OK}
	if conf := s.cluster.Config(); conf != nil {
		m.Cluster = conf.Name
		m.Node = conf.Node
	} else {
		m.Node, _ = os.Hostname() // the name of every standalone node is "weir"; without a host name, the field is empty
	}
	return m
}

// addRecords adds the events of as many records as fit, and returns their number. unrecorded counts further problems that are waiting.
func (m *message) addRecords(records []record, unrecorded int) (included int) {
	for size := 0; included < len(records) && size < maxEventBytes; included++ {
		events := eventsOf(&records[included])
		text, _ := json.Marshal(events) // input reports an error
		size += len(text)
		m.Events = append(m.Events, events...)
	}
	m.Pending = len(records) - included + unrecorded
	if included == 0 {
		return 0
	}
	first := eventsOf(&records[0])
	headline := first[len(first)-1]
	if headline.Event != eventEnd {
		m.Severity = headline.Severity
	}
	m.setSummary(headline.Summary, len(records)-1+unrecorded)
	return included
}

func (m *message) addTest(text string) {
	p := admin.Problem{ID: eventTest, Kind: eventTest, Severity: admin.Notice, Component: "node", Since: m.Time, Text: text}
	m.Events = append(m.Events, event{Event: eventTest, Summary: printableLine("test: " + text), Problem: p})
	m.Severity = admin.Notice
	m.setSummary(m.Events[0].Summary, 0)
}

func (m *message) setSummary(headline string, more int) {
	origin := m.Cluster
	if origin == "" {
		origin = m.Node
	}
	m.Summary = printableLine("[weir " + origin + "] " + headline)
	if more > 0 {
		m.Summary += fmt.Sprintf(" (and %d more)", more)
	}
}

// eventsOf returns the events that are due for a record: two if the problem has ended before its start was delivered.
func eventsOf(r *record) (events []event) {
	p := r.Problem
	add := func(name, summary string, ended time.Time) {
		if r.Recurrences > 0 {
			summary = fmt.Sprintf("%s (%d times)", summary, r.Recurrences+1)
		}
		events = append(events, event{Event: name, Summary: printableLine(summary), Problem: p, Ended: ended, Recurrences: r.Recurrences})
	}
	switch {
	case p.Kind == kindFailover:
		add(eventFailover, p.Description(), time.Time{})
		return events
	case r.Reported == "":
		add(eventStart, string(p.Severity)+": "+p.Description(), time.Time{})
	case isWorse(p.Severity, r.Reported):
		add(eventChange, "now "+string(p.Severity)+": "+p.Description(), time.Time{})
	}
	if !r.Ended.IsZero() {
		add(eventEnd, fmt.Sprintf("resolved after %v: %s", max(r.Ended.Sub(p.Since), 0).Round(time.Second), p.Text), r.Ended)
	}
	return events
}

// input returns what the program gets.
func (m *message) input() (hook.Input, error) {
	text, err := json.Marshal(m)
	return hook.Input{
		Stdin: append(text, '\n'),
		Env:   []string{"WEIR_NOTIFY_SUMMARY=" + m.Summary, "WEIR_NOTIFY_SEVERITY=" + string(m.Severity)},
	}, err
}

// printableLine returns the start of text in printable ASCII, which is safe in a mail header and on a terminal.
func printableLine(text string) string {
	return shorten(strings.Map(func(r rune) rune {
		switch {
		case r < ' ':
			return ' '
		case r > '~':
			return '?'
		}
		return r
	}, text), maxSummaryBytes)
}

func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("...")], "") + "..."
}
