package health

// checkStatusTracker counts the results of one check of one peer. Its status flips after enough consecutive opposite results.
type checkStatusTracker struct {
	status                   CheckStatus // StatusUnknown, StatusUp or StatusDown
	contraryResultsArePasses bool        // true if the current run of consecutive probe results consists of passes
	contraryResultsInARow    int         // number of consecutive probe results that contradict the current status
}

// add counts a result. fails and passes are the thresholds for changing the status.
func (t *checkStatusTracker) add(passed bool, fails, passes int) {
	if passed != t.contraryResultsArePasses {
		t.contraryResultsArePasses = passed
		t.contraryResultsInARow = 0
	}
	if (passed && t.status == StatusUp) || (!passed && t.status == StatusDown) {
		t.contraryResultsInARow = 0
		return
	}
	t.contraryResultsInARow++
	switch {
	case passed && t.contraryResultsInARow >= passes:
		t.status = StatusUp
		t.contraryResultsInARow = 0
	case !passed && t.contraryResultsInARow >= fails:
		t.status = StatusDown
		t.contraryResultsInARow = 0
	}
}

// isStatusChanging reports whether the last result contradicts the status, so that the next probe should come soon.
func (t *checkStatusTracker) isStatusChanging() bool { return t.contraryResultsInARow > 0 }

// combinedStatus combines the tallies of a peer's checks. One failing check makes it down; otherwise it is unknown until
// every mandatory check has a status.
func combinedStatus(targets []*probeTask) CheckStatus {
	status := StatusUnknown
	for _, t := range targets {
		switch {
		case t.statusTracker.status == StatusDown:
			return StatusDown
		case t.statusTracker.status == StatusUp && status == StatusUnknown:
			status = StatusUp
		}
		if t.statusTracker.isStatusChanging() && !t.statusTracker.contraryResultsArePasses && status == StatusUp {
			status = StatusSuspect
		}
	}
	for _, t := range targets {
		if t.check.Mandatory && t.statusTracker.status == StatusUnknown {
			return StatusUnknown
		}
	}
	return status
}
