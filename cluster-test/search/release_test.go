package search

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/feature/release"
)

const canaryTemplate = "upstream next { zone next 64k; %s server %s; server %s; }"

const (
	// releaseTime is enough for all steps of a release, and for its drain.
	releaseTime = 4 * time.Minute
	// rollbackTime is enough for the requests that reveal a broken canary.
	rollbackTime = time.Minute
)

// canaryRelease is the release of "app" to "next". A history has at most one.
type canaryRelease struct {
	servers    []*backend
	register   *register // nil before the start
	startedAt  time.Time
	isBroken   bool
	mayAbort   bool // a command has tried
	wasAborted bool // a command has succeeded
	hasEnded   bool
	mayMisread func() exception // why the release may be judged wrongly
}

func (c *canaryRelease) mayBeRunning() bool { return c.register != nil && !c.hasEnded }

func hasCanary(s settings) bool { return keepsSessions(s) && s.is("canary", "on") }

func releaseOperations() map[string]operation {
	return map[string]operation{
		"release": command{
			followUpWeight: 4,
			parameters:     []choices{{"good", "good", "broken"}},
			delays:         duringWrite,
			suits:          hasCanary,
			isPossible:     func(r *run) bool { return r.release.register == nil && !r.deployment.mayHaveLeftServers },
			run:            (*run).startRelease,
		}.operation(),
		"abort-release": command{
			weight:     8,
			delays:     duringWrite,
			suits:      hasCanary,
			isPossible: func(r *run) bool { return r.release.register != nil && !r.release.mayAbort },
			run:        (*run).abortRelease,
		}.operation(),
	}
}

// releaseState returns "" if the node knows of no release.
func (r *run) releaseState(n *node) (release.State, error) {
	list, err := n.Client().CanaryReleases(r.T.Context())
	if len(list) == 0 {
		return "", err
	}
	return list[0].State, nil
}

func (r *run) startRelease(n *node, args []string) bool {
	c := &r.release
	c.startedAt = time.Now()
	c.isBroken = args[0] == "broken"
	c.mayMisread = r.promises.mayDisturbCommand()
	for _, b := range c.servers {
		b.Failing.Store(c.isBroken)
	}
	c.register = r.register("the release", absent, func(n *node) (string, bool) {
		state, err := r.releaseState(n)
		if state == "" || state == release.Aborted {
			return string(state), err == nil
		}
		if state == release.RolledBack && c.wasAborted { // it was too late to change anything
			return string(release.Aborted), true
		}
		return "started", true
	})
	r.promises.update()
	return r.write(n, c.register, "started",
		"release", "start", "app", "--to", "next", "--steps", "50,100", "--interval", "5s", "--min-requests", "10", "--until-idle", idleTime.String())
}

func (r *run) abortRelease(n *node, _ []string) bool {
	r.release.mayAbort = true
	r.release.wasAborted = r.write(n, r.release.register, string(release.Aborted), "release", "abort", "app")
	return r.release.wasAborted
}

// mayFailOnCanary returns why a broken canary may still get requests.
func (r *run) mayFailOnCanary() exception {
	c := &r.release
	if time.Since(c.startedAt) < rollbackTime {
		return "a broken canary is being judged"
	}
	return c.mayMisread()
}

// checkReleaseEnds checks the result of the release, and that new clients of all nodes follow it.
func (r *run) checkReleaseEnds() {
	c := &r.release
	if c.register == nil {
		return
	}
	var state release.State
	r.awaitInvariant(truthfulCommands, r.promises.healingLimit()+releaseTime, func() (err error) {
		var states []release.State
		for _, n := range r.running() {
			state, err = r.releaseState(n)
			if err != nil {
				return err
			}
			states = append(states, state)
		}
		if state == release.Running || len(slices.Compact(states)) != 1 {
			return fmt.Errorf("the release is %q", states)
		}
		return nil
	})
	r.observeFor(observeInterval)
	for _, u := range r.users {
		r.promises.notePause(u)
	}
	c.hasEnded = true
	want := release.Promoted
	if c.isBroken {
		want = release.RolledBack
	}
	if r.isEnforced("a release ends as it should", c.mayMisread(), releaseAborted.when(c.mayAbort)) && state != want {
		r.violate(truthfulCommands, "the release is %q, want %q", state, want)
	}
	for _, b := range c.servers {
		b.Failing.Store(false)
	}
	r.awaitInvariant(changesKept, r.promises.healingLimit(), func() error {
		for _, n := range r.running() {
			v := &visit{user: r.newUser(habit{}), path: homePage, entrance: n.Addr.String()}
			r.send([]*visit{v})
			if slices.Contains(c.servers, r.backendNamed(v.response)) != (state == release.Promoted) {
				return fmt.Errorf("the release is %q, and a new client gets %v", state, v)
			}
		}
		return nil
	})
}
