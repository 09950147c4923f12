package health

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/lb/upstream"
)

// parseEvidence parses the previous status followed by the probers' votes, with this node's in brackets.
func parseEvidence(t *testing.T, text string) HealthInputs {
	t.Helper()
	status := map[string]CheckStatus{"?": StatusUnknown, "up": StatusUp, "suspect": StatusSuspect, "down": StatusDown}
	words := strings.Fields(text)
	e := HealthInputs{PreviousClusterStatus: status[words[0]]}
	for _, w := range words[1:] {
		bare := strings.Trim(w, "()[]")
		s, known := status[bare]
		if !known {
			t.Fatal(text)
		}
		switch w[0] {
		case '[': // a prober
			e.IsProber = true
			e.LocalStatus = s
		case '(': // not a prober
			e.LocalStatus = s
		default:
			e.RemoteVotes[e.NumRemoteVotes] = s
			e.NumRemoteVotes++
		}
	}
	return e
}

func TestHealthFromEvidence(t *testing.T) {
	t.Parallel()
	last := "" // title
	for _, line := range strings.Split(strings.TrimSpace(`
		alone: its own checks are all there is                |  ?    [?]                 | ?    usable
		                                                      |  ?    [up]                | up   usable
		                                                      |  up   [suspect]           | up   usable
		                                                      |  up   [down]              | down unhealthy
		                                                      |  down [suspect]           | down unhealthy
		                                                      |  down [?]                 | ?    usable
		alone, mandatory                                      |  ?    [?]                 | ?    checking
		                                                      |  up   [up]                | up   usable
		                                                      |  up   [down]              | down unhealthy
		two of three decide                                   |  up   [up] up down        | up   usable
		                                                      |  up   [up] down down      | down unhealthy
		                                                      |  down [up] up down        | up   usable
		                                                      |  up   up down down        | down unhealthy
		                                                      |  down up up down          | up   usable
		all say so                                            |  up   [down] down down    | down unhealthy
		                                                      |  down [up] up up          | up   usable
		a suspicion alone changes nothing                     |  up   suspect suspect up  | up   usable
		                                                      |  up   [suspect] suspect suspect | up usable
		no majority: what held goes on                        |  up   down ? ?            | up   usable
		                                                      |  down up ? ?              | down unhealthy
		                                                      |  ?    up ? ?              | ?    usable
		                                                      |  down suspect down up     | down unhealthy
		nobody knows anything                                 |  up   ? ? ?               | ?    usable
		                                                      |  down ? ? ?               | ?    usable
		nobody has been heard yet, settling                   |  down ? ? ?               | down unhealthy
		nobody knows anything, mandatory                      |  ?    ? ? ?               | ?    checking
		one knows, mandatory                                  |  ?    up ? ?              | ?    checking
		                                                      |  ?    [up] ? ?            | ?    usable
		most know, mandatory                                  |  ?    [?] up up           | up   usable
		two nodes: both must say down, and up                 |  up   [up] down           | up   usable
		                                                      |  up   [down] down         | down unhealthy
		                                                      |  down [up] down           | down unhealthy
		its own failed check suspends at once                 |  up   [down] up up        | up   unhealthy
		                                                      |  up   (down) up up up     | up   unhealthy
		                                                      |  ?    [down] ? ?          | ?    unhealthy
		it may not be taken back yet, held                    |  down [up] up up          | down unhealthy
		                                                      |  down up up up            | down unhealthy
		                                                      |  down [up] up             | down unhealthy
		                                                      |  down ? ? ?               | ?    usable
		what it has proven counts more here, proven           |  down [up] down down      | down usable
		                                                      |  down (up) down down down | down usable
		                                                      |  down [suspect] down down | down unhealthy
		                                                      |  down [up] up down        | up   usable
		what it has not does not                              |  down (up) down down down | down unhealthy
	`), "\n") {
		f := strings.Split(line, "|")
		title := strings.TrimSpace(f[0])
		want := strings.Fields(f[2])
		if title != "" {
			last = title
		}
		e := parseEvidence(t, f[1])
		e.AwaitingNewProberReports = strings.HasSuffix(last, "settling")
		e.HeldDown = strings.HasSuffix(last, "held")
		e.Mandatory = strings.HasSuffix(last, "mandatory")
		e.PassesLocallyDespiteDown = strings.HasSuffix(last, "proven")
		nodes := e.ClusterStatus()
		here := map[upstream.HealthStatus]string{
			upstream.HealthUsable: "usable", upstream.HealthChecking: "checking", upstream.HealthUnhealthy: "unhealthy",
		}[e.LocalHealth(nodes)]
		if n := strings.Replace(nodes.String(), "unknown", "?", 1); n != want[0] || here != want[1] {
			t.Errorf("%s: %s: %s %s, want %s", last, f[1], n, here, want)
		}
	}
}
