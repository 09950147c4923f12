package vip

import (
	"fmt"
	"time"
)

// hookProblemLifetime is how long a node reports a failed hook for an address that it does not hold. It would not run the hook
// again, so nothing else would end the problem.
const hookProblemLifetime = 10 * time.Minute

// hookStatus is what the results of a virtual IP's "run=" program have been. It is part of Handover.
type hookStatus struct {
	Problem  string    `json:"problem,omitempty"` // how the last run has failed, or ""
	FailedAt time.Time `json:"failed_at,omitzero"`
	Failures uint64    `json:"failures,omitempty"` // all failed runs

	failuresInRow int
}

func (s *hookStatus) record(r *HookResult) {
	if r.Error == "" {
		s.Problem = ""
		s.failuresInRow = 0
		return
	}
	s.Problem = fmt.Sprintf("%s: %s", r.Event, r.Error)
	if r.Output != "" {
		s.Problem += fmt.Sprintf("; output: %q", r.Output)
	}
	s.FailedAt = time.Now()
	s.Failures++
	s.failuresInRow++
}

// expire forgets a failure that is older than hookProblemLifetime.
func (s *hookStatus) expire() {
	if time.Since(s.FailedAt) > hookProblemLifetime {
		s.Problem = ""
		s.failuresInRow = 0
	}
}

// recordHookResults records and logs the results in the states that VIPHolder.Hold has returned.
func (a *Agent) recordHookResults(states []VIPState) {
	for _, ip := range a.addresses[:min(len(states), len(a.addresses))] {
		for _, r := range states[ip.index].HookResults {
			hasRecovered := ip.hook.Problem != ""
			ip.hook.record(&r)
			a.logHookResult(ip, &r, hasRecovered)
			if ip.cloud != nil {
				ip.cloud.endCall(&r, &ip.hook)
				a.assignedVIPs &^= vipSetOfIndex(ip.index) // or the next VIPHolder.Hold would run the hook again
			}
		}
	}
}

func (a *Agent) logHookResult(ip *address, r *HookResult, hasRecovered bool) {
	if r.Error != "" {
		a.opts.Log("error", "virtual IP %s: hook %q failed: %s", ip.Addr(), ip.Run, ip.hook.Problem)
		return
	}
	level := "notice"
	if isRepetition := ip.Cloud && ip.isHeld(); isRepetition && !hasRecovered {
		level = "info"
	}
	output := ""
	if r.Output != "" {
		output = fmt.Sprintf("; output: %q", r.Output)
	}
	a.opts.Log(level, "virtual IP %s: hook %q succeeded: %s, in %v%s", ip.Addr(), ip.Run, r.Event, r.Duration.Round(time.Millisecond), output)
}
