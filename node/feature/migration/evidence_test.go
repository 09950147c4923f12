package migration

import (
	"testing"

	"github.com/weir-lb/weir/node/history"
)

func TestLastStartedVersion(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		texts []string
		want  string
	}{
		{nil, ""},
		{[]string{"lb1: started version 0.1.0", "lb1: reload"}, "0.1.0"},
		{[]string{"lb1: started version 0.1.0", "lb1: upgraded to version 0.2.0, build 32f110e6"}, "0.2.0"},
		{[]string{"lb1: started version 0.2.0", "lb1: upgraded to version 0.1.0", "lb1: upgrade failed; see the error log"}, "0.1.0"},
	} {
		var events []history.Event
		for _, text := range c.texts {
			events = append(events, history.Event{Kind: history.ReloadEvent, Text: text})
		}
		if got := lastStartedVersion(events); got != c.want {
			t.Errorf("%q: got %q, want %q", c.texts, got, c.want)
		}
	}
}

func TestOnlyCertainEvidenceShows010(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		evidence        evidence
		wasMember, want bool
	}{
		{evidence: evidence{lastStarted: "0.1.0", hasLogs: true, hasMembership: true}, wasMember: true, want: true},
		{evidence: evidence{lastStarted: "0.2.0", hasLogs: true}, wasMember: true},
		{evidence: evidence{hasLogs: true}, wasMember: true, want: true},
		{evidence: evidence{hasMembership: true}, wasMember: true},
		{evidence: evidence{hasLogs: true}},
		{evidence: evidence{}, want: true},
	} {
		if got := c.evidence.shows010(c.wasMember); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
