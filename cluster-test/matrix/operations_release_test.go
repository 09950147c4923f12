package matrix

func releaseOperations() []*operation {
	const action = "POST /releases/{upstream}/{action}"
	return []*operation{
		{name: "release-start", covers: []string{"POST /releases"}, prepare: prepareReleaseStart},
		{name: "release-promote", covers: []string{action}, prepare: prepareReleasePromotion},
		{name: "release-abort", covers: []string{action}, prepare: prepareReleaseAbort},
		{name: "release-fails", covers: []string{"canary release controller"}, prepare: prepareFailingRelease},
	}
}

// startReleaseArgs returns the command that starts a release from the backend "a" to "b". It stays at its first step.
func startReleaseArgs(steps string) []string {
	return []string{"release", "start", "stable", "--to", "canary", "--steps", steps, "--interval", "1h", "--min-requests", "20"}
}

// endRelease aborts the release of an earlier cell. The command fails if there is none.
func endRelease(via *node) { via.runUnrecorded("release", "abort", "stable") }

func releaseChange(run func(*node) result, before, after, state string) change {
	return change{
		run:         run,
		observe:     bodies("/release/"),
		before:      before,
		after:       after,
		status:      []string{"release", "status", "stable"},
		statusAfter: "^release of stable to canary: " + state,
	}
}

func prepareReleaseStart(_ *cluster, via *node) change {
	endRelease(via)
	return releaseChange(command(startReleaseArgs("100")...), "a", "b", "running")
}

func prepareReleasePromotion(c *cluster, via *node) change {
	endRelease(via)
	c.mustRun(via, startReleaseArgs("50,100")...)
	return releaseChange(command("release", "promote", "stable"), "a b", "b", "promoted")
}

func prepareReleaseAbort(c *cluster, via *node) change {
	endRelease(via)
	c.mustRun(via, startReleaseArgs("100")...)
	return releaseChange(command("release", "abort", "stable"), "b", "a", "aborted")
}

// prepareFailingRelease relies on observe for the traffic.
func prepareFailingRelease(c *cluster, via *node) change {
	endRelease(via)
	c.mustRun(via, startReleaseArgs("50,100")...)
	path := c.unique("/release/failing")
	failure := releaseChange(event("the canary begins to fail", func() { c.services.failing.Store(path, true) }), "a b", "a", "rolled back")
	failure.observe = bodies(path)
	return failure
}
