package measured

import "time"

// Trial is one run of an operation that has a latency goal.
type Trial struct {
	Elapsed time.Duration
	CPUWait time.Duration // time spent waiting for a CPU; see RunqueueWaits
}

// RunTrials runs the wanted number of trials and returns their durations. A busy machine can only slow a trial down, so a
// trial is repeated if it missed the latency goal by no more than the time it waited for a CPU. At most 3*wanted trials
// run and the fastest are kept, so code that is really too slow fails on a busy machine too.
func RunTrials(wanted int, goal time.Duration, trial func() Trial) Durations {
	var all Durations
	for retries := 0; len(all) < wanted+retries && len(all) < 3*wanted; {
		t := trial()
		if late := t.Elapsed - goal; late > 0 && t.CPUWait >= late {
			retries++
		}
		all = append(all, t.Elapsed)
	}
	return all.sorted()[:wanted]
}
