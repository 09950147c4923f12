package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/tools/configdiff"
	"github.com/weir-lb/weir/node/configcheck"
)

func writeDiffWarnings(w io.Writer, d *configcheck.EffectiveDiff) {
	const maxWarnings = 20
	for _, text := range d.Warnings[:min(len(d.Warnings), maxWarnings)] {
		fmt.Fprintln(w, "warning: "+escapeUnprintable(text))
	}
	if len(d.Warnings) > maxWarnings {
		fmt.Fprintf(w, "and %d more warnings (see -o json)\n", len(d.Warnings)-maxWarnings)
	}
}

// writeEffectiveDiff prints each group of locations, followed by their changes.
func writeEffectiveDiff(w io.Writer, d *configcheck.EffectiveDiff) {
	for i, g := range d.Groups {
		if i > 0 {
			fmt.Fprintln(w)
		}
		const maxLocations = 10
		shown := g.Locations
		if len(shown) > maxLocations {
			shown = shown[:3]
		}
		for _, l := range shown {
			fmt.Fprintln(w, escapeUnprintable(describeLocation(l)))
			if l.Mapping != nil {
				fmt.Fprintln(w, "    "+escapeUnprintable(describeMapping(l.Mapping)))
			}
		}
		if rest := len(g.Locations) - len(shown); rest > 0 {
			fmt.Fprintf(w, "and %d more locations (see -o json)\n", rest)
		}
		for _, c := range g.Changes {
			fmt.Fprintln(w, "  "+escapeUnprintable(describeChange(c)))
		}
	}
}

// writeEffectiveSummary prints the first changes, each with one of its locations.
func writeEffectiveSummary(w io.Writer, d *configcheck.EffectiveDiff) {
	if len(d.Groups) == 0 {
		return
	}
	var opening, lines []string
	locations := 0
	for _, g := range d.Groups {
		locations += len(g.Locations)
		first := g.Locations[0]
		where := cmp.Or(first.Example, strings.TrimSpace(first.Server+" "+first.Location))
		if len(g.Locations) > 1 {
			where += fmt.Sprintf(" and %d more", len(g.Locations)-1)
		}
		for _, c := range g.Changes {
			if c.Effect == configdiff.Opens {
				opening = append(opening, where+": "+describeChange(c))
			} else {
				lines = append(lines, where+": "+describeChange(c))
			}
		}
		if first.Mapping != nil {
			lines = append(lines, where+": "+describeMapping(first.Mapping))
		}
	}
	lines = append(opening, lines...)
	const maxLines = 10
	fmt.Fprintf(w, "the behavior changes in %d %s:\n", locations, map[bool]string{true: "location", false: "locations"}[locations == 1])
	for _, line := range lines[:min(len(lines), maxLines)] {
		fmt.Fprintln(w, "  "+escapeUnprintable(line))
	}
	if len(lines) > maxLines {
		fmt.Fprintf(w, "  and %d more changes; \"weir config diff --effective\" lists them all\n", len(lines)-maxLines)
	}
}

func describeLocation(l configdiff.Location) string {
	text := l.Location
	if l.Server != "" {
		text = "server " + l.Server + prefixIfNonEmpty(", ", l.Location)
	}
	if l.File != "" {
		text += " (" + config.Pos{File: l.File, Line: l.Line}.String() + ")"
	}
	return text + prefixIfNonEmpty(", such as ", l.Example)
}

func describeMapping(m *configdiff.Mapping) string {
	result := map[configdiff.MappingKind]string{configdiff.BackendURI: "the backend gets", configdiff.File: "the file is"}[m.Kind]
	return fmt.Sprintf("for %s, %s %s instead of %s", m.Request, result, m.After, m.Before)
}

func describeChange(c configdiff.Change) string {
	label := cmp.Or(map[configdiff.Effect]string{
		configdiff.Opens:     "OPENS ACCESS",
		configdiff.MayOpen:   "may open access",
		configdiff.Restricts: "restricts access",
	}[c.Effect], strings.ReplaceAll(string(c.Category), "_", " "))
	text := label + ": " + c.Setting
	if c.Before != "" || c.After != "" {
		text += ": " + cmp.Or(c.Before, "(none)") + " -> " + cmp.Or(c.After, "(none)")
	}
	if c.UsedBy != "" {
		text += " (used by " + c.UsedBy + ")"
	}
	if c.Detail != "" {
		text += " (" + c.Detail + ")"
	}
	return text
}
