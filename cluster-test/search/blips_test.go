package search

import "time"

// A blip is a passing condition of servers that work. It excuses no lost login.

// pauseTime outlasts the detection of a stall, but not the wait of sticky_hold that follows.
const pauseTime = 6 * time.Second

func blipOperations() map[string]operation {
	keepsUsers := func(s settings) bool { return holdsClients(s) || !keepsSessions(s) }
	isChecked := func(s settings) bool { return keepsUsers(s) && s.is("checks", "on") }
	listed := func(r *run) []*backend { return r.pool.listed }
	return map[string]operation{
		"drop-request":   {weight: 2, suits: keepsUsers, prepare: (*run).prepareDroppedRequest},
		"fail-check":     {weight: 2, suits: isChecked, prepare: onFirst(listed, func(_ *run, b *backend) { b.FailsNextCheck.Store(true) })},
		"pause-backends": {weight: 1, suits: keepsUsers, parameters: []choices{{"one", "all"}}, prepare: (*run).preparePause},
	}
}

// prepareDroppedRequest sends a stranger's request, which every server drops, to each node.
func (r *run) prepareDroppedRequest([]string) *plan {
	return planOf(func() {
		inParallel(r.running(), func(_ int, n *node) { get(r.newUser(habit{}).User, n.Addr.String(), "/drop") })
		r.noteBlip(r.pool.all)
		for _, n := range r.running() {
			if n.hasDropped && !keepsSessions(r.settings) {
				r.promises.mayFindServersDead(n)
			}
			n.hasDropped = true
		}
		r.checkClients()
	})
}

func (r *run) preparePause(args []string) *plan {
	paused := r.pool.listed
	if args[0] == "one" {
		paused = paused[:1]
	}
	return planOf(func() {
		r.promises.allowFailures(pauseTime)
		for _, b := range paused {
			time.AfterFunc(pauseTime, b.Hang())
		}
		r.observeFor(pauseTime)
		r.noteBlip(paused)
	})
}

// noteBlip notes that the status may report errors of the servers.
func (r *run) noteBlip(servers []*backend) {
	for _, b := range servers {
		b.hadErrors = true
	}
}
