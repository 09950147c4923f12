package health

// tally counts the results of one check of one peer. Its status flips after enough consecutive opposite results.
type tally struct {
	status Status // StatusUnknown, StatusUp or StatusDown
	passed bool   // whether the results in streak passed
	streak int    // consecutive results that contradict status
}

// add counts a result. fails and passes are the thresholds for changing the status.
func (t *tally) add(passed bool, fails, passes int) {
	if passed != t.passed {
		t.passed, t.streak = passed, 0
	}
	if passed && t.status == StatusUp || !passed && t.status == StatusDown {
		t.streak = 0
		return
	}
	t.streak++
	switch {
	case passed && t.streak >= passes:
		t.status, t.streak = StatusUp, 0
	case !passed && t.streak >= fails:
		t.status, t.streak = StatusDown, 0
	}
}

// isChanging reports whether the last result contradicts the status, so that the next probe should come soon.
func (t *tally) isChanging() bool { return t.streak > 0 }

// statusOf combines the tallies of a peer's checks. One failing check makes it down; otherwise it is unknown until
// every mandatory check has a status.
func statusOf(targets []*probeTask) Status {
	status := StatusUnknown
	for _, t := range targets {
		switch {
		case t.tally.status == StatusDown:
			return StatusDown
		case t.tally.status == StatusUp && status == StatusUnknown:
			status = StatusUp
		}
		if t.tally.isChanging() && !t.tally.passed && status == StatusUp {
			status = StatusSuspect
		}
	}
	for _, t := range targets {
		if t.check.Mandatory && t.tally.status == StatusUnknown {
			return StatusUnknown
		}
	}
	return status
}
