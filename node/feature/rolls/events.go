package rolls

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/history"
)

// maxProgressEvents limits the events for the servers that one roll has restarted, so that a large pool does not displace all others.
const maxProgressEvents = 20

// eventsSince returns the events for a report. before is the upstream's previous document, which may be zero or of another roll.
func (d *document) eventsSince(before *document) (list []history.Event) {
	add := func(severity admin.Severity, text string) {
		name := d.Upstreams[0]
		list = append(list, history.Event{Kind: history.RollEvent, Severity: string(severity), Object: name, Text: "roll of " + name + text})
	}
	progress := d.Progress()
	if before.ID != d.ID {
		add("", fmt.Sprintf(" started by %s: %s", d.Actor, countText(&progress)))
	} else if before.hasEnded() {
		return nil
	}
	earlier := map[string]rollreport.Phase{}
	for _, s := range before.Servers {
		earlier[strings.Join(s.Addresses, " ")] = s.Phase
	}
	stepOf := func(d *document) int {
		return (d.Count(rollreport.Restarted) + d.Count(rollreport.Reverted)*2) * maxProgressEvents / max(len(d.Servers), 1)
	}
	hasAdvanced := stepOf(d) != stepOf(before)
	for _, s := range d.Servers {
		switch {
		case before.ID != d.ID, len(list) >= maxProgressEvents, earlier[strings.Join(s.Addresses, " ")] == s.Phase:
		case s.Phase == rollreport.ServerFailed:
			add(admin.Warning, ": "+serverText(s))
		case hasAdvanced && (s.Phase == rollreport.Restarted || s.Phase == rollreport.Reverted):
			add("", ": "+serverText(s)+"; "+countText(&progress))
		}
	}
	switch d.State {
	case rollreport.Succeeded:
		add("", " succeeded: "+countText(&progress))
	case rollreport.Failed:
		add(admin.Warning, " failed: "+joinText("; ", countText(&progress), d.Reason))
	}
	return list
}

// countText returns a text such as "2 of 5 servers restarted, 1 skipped".
func countText(p *rollreport.Progress) string {
	text := fmt.Sprintf("%d of %d servers restarted", p.Phases[rollreport.Restarted], p.Total)
	for _, phase := range []rollreport.Phase{rollreport.Skipped, rollreport.ServerFailed, rollreport.Reverted} {
		if n := p.Phases[phase]; n > 0 {
			text += fmt.Sprintf(", %d %s", n, phase)
		}
	}
	return text
}

// serverText returns a text such as "10.0.0.7:8080 is draining".
func serverText(s rollreport.Server) string {
	verb := " is "
	if s.Phase == rollreport.ServerFailed {
		verb = " has "
	}
	return joinText(": ", listText(s.Addresses, " and ")+verb+string(s.Phase), s.Reason)
}

// maxNamesListed limits the servers or addresses that one text names.
const maxNamesListed = 5

func listText(names []string, separator string) string {
	if more := len(names) - maxNamesListed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamesListed], separator), more)
	}
	return strings.Join(names, separator)
}

// joinText returns first, followed by second unless that is empty.
func joinText(separator, first, second string) string {
	if second == "" {
		return first
	}
	return first + separator + second
}
