package search

import (
	"slices"
	"strings"
	"testing"
)

// A plot is a sequence of steps that few random histories would contain, such as a fault that harms nobody until a second one follows.
// Semicolons separate its steps. A word lists alternatives with "|". A parameter that is "*" or missing is drawn as usual.

// successorPlots move the traffic while a possible successor has a fault of the focus.
func successorPlots() choices {
	return choices{
		"break * * standby|leader; wait 1s|20s; stop * holder; wait 70s",
		"break * * standby|leader|standbys; wait 1s|20s; drain holder; wait 70s",
	}
}

// failoverPlots take their faults from the focus.
func failoverPlots() choices {
	return append(successorPlots(),
		"drain standbys; break * * holder; set-key holder; wait 50s",                     // there is no successor
		"stop * standby|standbys; wait 5s|50s; break * * holder; set-key; wait 50s",      // the others are gone
		"break * * holder; wait 20s; break * * holder; wait 50s",                         // the successor fails too
		"break * * holder; wait 20s; repair; wait 5s|20s; break * * same; wait 50s",      // a node fails twice
		"break * * holder; wait 20s; repair; wait 70s; stop * holder|others; wait 20s",   // a repaired node is needed
		"break * * holder|standby|all; wait 20s; restart * same|others; wait 50s",        // a node forgets its fault
		"drain holder; reload same|standby; wait 5s; undrain; stop * others; wait 20s",   // a drained node returns
		"stop * holder; wait 5s|50s; start; wait 1s|20s; stop * holder|others; wait 20s", // a restarted node is needed
	)
}

// plotsAround make the cluster depend on a node that could have missed the effect of a step, or lost it.
func plotsAround(s string) choices {
	return choices{
		"break peers|peers|raft-port dead holder|standby|leader; wait 5s|20s|70s; " + s + "; repair; wait 50s; stop * same|others; wait 20s",
		"stop * holder|standby|leader; " + s + "; wait; start; wait 1s|20s; stop * same|others; wait 20s",
		"stop * half; stop * leader; wait 20s; " + s + "; wait 20s; start; wait 20s",
		s + "; wait 1s|20s; restart * all|others|leader; wait 20s",
		s + "; grow|replace; wait 20s|50s; stop * oldest|leader|holder; wait 20s",
		s + "; reload|transfer|restart-each; wait 5s|20s; " + s + "; wait 20s",
	}
}

// drawPlot skips the steps that cannot take effect.
func (d *drawer) drawPlot(r *run, plot string, yield func(step)) {
	for pattern := range strings.SplitSeq(plot, ";") {
		s := drawUntilPossible(r, func(int) step { return d.drawMatching(words(pattern)) })
		if s == nil {
			continue
		}
		if d.random.IntN(3) == 0 {
			d.addFault(r, s, yield)
		}
		yield(s)
	}
}

func (d *drawer) drawMatching(pattern []string) step {
	s := d.drawStep(alternatives(pattern[0]).draw(d.random))
	for i := 1; i < len(pattern); i++ {
		if pattern[i] != "*" {
			s[i] = alternatives(pattern[i]).draw(d.random)
		}
	}
	return s
}

func alternatives(word string) choices { return strings.Split(word, "|") }

func TestPlotsNameWhatExists(t *testing.T) {
	for _, f := range focuses() {
		for pattern := range strings.SplitSeq(strings.Join(append(f.plots, "wait"), ";"), ";") {
			if unknown := unknownWords(words(pattern)); len(unknown) > 0 {
				t.Errorf("the step %q has %q", pattern, unknown)
			}
		}
	}
}

func unknownWords(pattern []string) (unknown []string) {
	for _, name := range alternatives(pattern[0]) {
		op, ok := operations()[name]
		if !ok || len(pattern)-1 > len(op.parameters) {
			return []string{name}
		}
		for i, word := range pattern[1:] {
			unknown = append(unknown, without(alternatives(word), slices.Concat(op.parameters[i], choices{"*"}))...)
		}
	}
	return unknown
}
