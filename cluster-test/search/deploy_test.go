package search

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

const (
	// idleTime is the --until-idle of all deployments.
	idleTime = 8 * time.Second
	// idleTimeout allows for the last user and the download.
	idleTimeout     = time.Minute
	downloadTime    = 35 * time.Second
	serverStartTime = 2 * time.Second

	restartProgram = "/usr/local/bin/restart-app"
)

// deployment is the state of the commands that take servers out of service.
type deployment struct {
	isRunning          bool
	mayHaveLeftServers bool // draining or down
	hasLostServers     bool // all but the first have failed while that may have been out of service
}

// keepsSessions reports whether the site has sticky sessions. A hash method moves the users of a draining server at once.
func keepsSessions(s settings) bool { return !s.is("sticky", "hash") }

func deploymentOperations() map[string]operation {
	hasSpare := func(r *run) bool { return len(r.spareBackends()) > 0 && r.release.register == nil }
	canRestart := func(r *run) bool { return hasSpare(r) && len(r.brokenBackends()) == 0 && r.pool.misled == nil }
	return map[string]operation{
		"close-server": command{
			weight:     4,
			parameters: []choices{{"drain", "down"}},
			delays:     duringWrite,
			isPossible: hasSpare,
			run:        (*run).closeServer,
		}.operation(),
		"restart-server": command{weight: 5, delays: duringMinutes, suits: keepsSessions, isPossible: canRestart, run: (*run).restartServer}.operation(),
		"roll":           command{weight: 5, delays: duringMinutes, suits: keepsSessions, isPossible: canRestart, run: (*run).roll}.operation(),
		"restore-servers": command{
			followUpWeight: 2,
			delays:         duringWrite,
			isPossible:     func(r *run) bool { return r.deployment.mayHaveLeftServers },
			run:            func(r *run, n *node, _ []string) bool { return r.restoreServers(n) },
		}.operation(),
	}
}

// closeServer drains a server, or sets it down.
func (r *run) closeServer(n *node, args []string) bool {
	b := r.spareBackends()[0]
	b.mayBeDown = args[0] == "down"
	r.deployment.mayHaveLeftServers = true
	r.promises.poolChanged()
	defer r.promises.poolChanged()
	if r.command(n, "upstream", args[0], "app", b.Addr) != 0 {
		return false
	}
	b.closedSince = time.Now()
	return true
}

func (r *run) restoreServers(n *node) bool {
	for _, b := range r.pool.all {
		b.closedSince = time.Time{}
	}
	r.promises.poolChanged()
	defer r.promises.poolChanged()
	mayBeLost := r.recovered && r.clusterStatus(n).Epoch == 0
	if r.command(n, "upstream", "reset", "app") != 0 || mayBeLost {
		return false
	}
	r.deployment.mayHaveLeftServers = false
	for _, b := range r.pool.all {
		if b.mayBeDown {
			b.unstableUntil = time.Now().Add(serverReturnTime)
		}
		b.mayBeDown = false
	}
	return true
}

// checkClosedServers checks that all nodes have the acknowledged admin states, and then restores the servers.
func (r *run) checkClosedServers() {
	for _, b := range filter(r.pool.listed, func(b *backend) bool { return !b.closedSince.IsZero() }) {
		for _, n := range r.running() {
			states, err := r.serverStates(n, "app")
			isOpen := err == nil && states[b.Addr] == "up"
			if r.isEnforced("a closed server stays closed", quorumRecovered.when(r.recovered)) && isOpen {
				r.violate(changesKept, "%s was drained or set down, and is up on %s", b.Name, n)
			}
		}
	}
	if r.deployment.mayHaveLeftServers && !r.restoreServers(r.running()[0]) {
		r.violate(truthfulCommands, "the servers cannot be restored")
	}
}

// restartServer drains a server by hand, and restarts it if the command reports it as idle.
func (r *run) restartServer(n *node, _ []string) bool {
	b := r.spareBackends()[0]
	return r.deploy(b, func() bool {
		if r.command(n, "upstream", "drain", "app", b.Addr, "--until-idle", idleTime.String(), "--timeout", idleTimeout.String()) != 0 {
			return false
		}
		b.Kill()
		b.Start()
		return r.restoreServers(n)
	})
}

func (r *run) roll(n *node, _ []string) bool {
	backends := slices.Clone(r.pool.all)
	var mu sync.Mutex
	restarts := map[*backend]int{}
	var firstRestartedAt time.Time
	var listensAt time.Time // of the server that was restarted last
	wasEarly := false
	n.InstallHook(restartProgram, func(_ context.Context, args []string) (string, error) {
		b := backends[slices.IndexFunc(backends, func(b *backend) bool { return b.Addr == args[0] })]
		mu.Lock()
		defer mu.Unlock()
		restarts[b]++
		wasEarly = wasEarly || time.Now().Before(listensAt)
		listensAt = time.Now().Add(serverStartTime)
		if b == backends[0] {
			firstRestartedAt = time.Now()
		}
		b.Kill()
		time.AfterFunc(serverStartTime, b.Start) // "systemctl restart" returns before the program listens
		return "", nil
	})
	isPoolKnown := !n.isBehind
	poolChangedAt := r.pool.changedAt
	return r.deploy(r.pool.listed[0], func() bool {
		options := []string{"--until-idle", idleTime.String(), "--timeout", idleTimeout.String()}
		exitCode := r.command(n, slices.Concat([]string{"upstream", "roll", "app"}, options, []string{"--", restartProgram, "{address}"})...)
		r.checkLastServerKept(firstRestartedAt)
		if exitCode != 0 {
			for _, b := range r.pool.all {
				b.mayBeDown = true
			}
			r.observeFor(serverStartTime)
			return false
		}
		r.deployment.mayHaveLeftServers = false
		isPoolStable := isPoolKnown && r.pool.changedAt.Equal(poolChangedAt)
		isEnforced := r.isEnforced("a roll restarts each server once, in turn", exception("the pool has just changed").unless(isPoolStable))
		if isEnforced && (wasEarly || time.Now().Before(listensAt)) {
			r.violate(truthfulCommands, "the roll has continued before a server was listening again")
		}
		for _, b := range r.pool.listed {
			if isEnforced && restarts[b] != 1 {
				r.violate(truthfulCommands, "the roll has succeeded, and has restarted %s %d times", b.Name, restarts[b])
			}
		}
		return true
	})
}

// checkLastServerKept checks that a roll has not restarted the first server long after the others had failed.
func (r *run) checkLastServerKept(restartedAt time.Time) {
	if !r.deployment.hasLostServers || len(r.brokenBackends()) == 0 {
		return
	}
	if restartedAt.Sub(r.brokenBackends()[0].failingSince) > healthCheckTime {
		r.violate(clientsServed, "the roll has restarted %s, although all other servers were failing", r.pool.listed[0].Name)
	}
}

// deploy runs commands that wait until servers are idle. Meanwhile the users leave one by one, and one downloads a file
// from the first of those servers.
func (r *run) deploy(first *backend, commands func() (hasSucceeded bool)) bool {
	r.deployment.isRunning = true
	r.deployment.mayHaveLeftServers = true
	mayFail := r.promises.mayDisturbCommand()
	r.promises.update()
	download := r.startDownload(first)
	hasSucceeded := commands()
	for _, u := range r.users {
		r.promises.notePause(u)
		u.leavesAt = time.Time{}
	}
	r.promises.update()
	r.deployment.isRunning = false
	if r.isEnforced("a deployment succeeds and cuts no download", mayFail(), r.promises.mayHaveUnstableServers()) {
		if !hasSucceeded {
			r.violate(truthfulCommands, "the deployment fails in a healthy cluster")
		}
		select {
		case v := <-download:
			if v.response != first.Name {
				r.violate(loginsKept, "a download from %s has ended with %v", first.Name, v)
			}
		default:
		}
	}
	return hasSucceeded
}

// startDownload starts a long request for a user of a server, if it has one.
func (r *run) startDownload(b *backend) (ended <-chan *visit) {
	i := slices.IndexFunc(r.users, func(u *user) bool { return u.server == b && u.mayMove == promised && u.pause == shortPause })
	if i < 0 {
		return nil
	}
	client := nodetest.NewUserOn(r.Clients, 2*downloadTime)
	client.Cookies = maps.Clone(r.users[i].Cookies)
	nodes := r.running()
	v := &visit{path: "/slow?" + downloadTime.String(), entrance: nodes[len(nodes)-1].Addr.String()}
	result := make(chan *visit, 1)
	go func() {
		v.response = get(client, v.entrance, v.path)
		result <- v
	}()
	return result
}

// waitsForUsers reports whether a command or a release may be waiting for a server to become idle.
func (r *run) waitsForUsers() bool { return r.deployment.isRunning || r.release.mayBeRunning() }

// scheduleLeave makes a user leave soon, if a deployment waits for that.
func (r *run) scheduleLeave(u *user) {
	if r.waitsForUsers() && u.leavesAt.IsZero() {
		u.leavesAt = time.Now().Add(time.Duration(10+u.number%4*5) * time.Second)
	}
}
