package search

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// changes is what the commands have written to the replicated state.
type changes struct {
	registers []*register
	count     int // of the writes
}

// register is one value of the replicated state.
type register struct {
	name   string
	read   func(n *node) (value string, ok bool)
	writes []*write // the first is the initial value
	seen   map[*node]sighting
}

// write is a command that sets a register, with what it has reported.
type write struct {
	value       string
	outcome     outcome
	endedAt     time.Time // zero while it runs
	mayBeLost   bool      // "weir cluster recover" has announced that
	mayBeUndone exception // on a node that has had it
}

type outcome int

const (
	unknown outcome = iota
	acknowledged
	rejected
)

// sighting is the latest acknowledged write that a node has shown.
type sighting struct {
	index int
	since time.Time
}

// absent is the value of a register that does not exist.
const absent = ""

func changeOperations() map[string]operation {
	hasKey := func(r *run) bool { return r.oldestPresent("key") != nil }
	hasServer := func(r *run) bool { return r.oldestPresent("127.0.0.1:") != nil }
	setKey := func(r *run, n *node, _ []string) bool { return r.setKey(n) }
	return map[string]operation{
		"set-key":       command{weight: 7, followUpWeight: 1, delays: duringWrite, run: setKey}.operation(),
		"set-keys":      command{weight: 4, delays: choices{"2ms", "4ms", "6ms"}, run: (*run).setKeys}.operation(),
		"delete-key":    command{weight: 2, delays: duringWrite, isPossible: hasKey, run: (*run).deleteKey}.operation(),
		"churn":         command{weight: 1, delays: choices{"50ms", "1s"}, run: (*run).churn}.operation(),
		"add-server":    command{weight: 3, delays: duringWrite, run: (*run).addServer}.operation(),
		"remove-server": command{weight: 2, delays: duringWrite, isPossible: hasServer, run: (*run).removeServer}.operation(),
	}
}

// register returns the one with a name, and creates it if necessary.
func (r *run) register(name, initial string, read func(n *node) (string, bool)) *register {
	for _, reg := range r.changes.registers {
		if reg.name == name {
			return reg
		}
	}
	reg := &register{name: name, read: read, writes: []*write{{value: initial, outcome: acknowledged}}, seen: map[*node]sighting{}}
	r.changes.registers = append(r.changes.registers, reg)
	return reg
}

// oldestPresent returns the first register whose name has a prefix, and that was not deleted.
func (r *run) oldestPresent(prefix string) *register {
	for _, reg := range r.changes.registers {
		if strings.HasPrefix(reg.name, prefix) && !slices.Contains(reg.possibleValues(), absent) {
			return reg
		}
	}
	return nil
}

// readPath returns a function that reads a register as clients do.
func readPath(path string) func(*node) (string, bool) {
	return func(n *node) (string, bool) {
		response := getLocally(n, path)
		return response, !strings.Contains(response, " ") // only errors have spaces
	}
}

// possibleValues returns that of the last acknowledged write, and those of the writes that may have taken effect after it.
func (reg *register) possibleValues() (values []string) {
	isSuperseded := false
	for _, w := range slices.Backward(reg.writes) {
		if w.outcome == unknown || (w.outcome == acknowledged && !isSuperseded) {
			values = append(values, w.value)
		}
		isSuperseded = isSuperseded || (w.outcome == acknowledged && !w.mayBeLost)
	}
	return values
}

// write runs a command that sets a register, and reports whether it has succeeded.
func (r *run) write(n *node, reg *register, value string, args ...string) bool {
	w := &write{value: value, mayBeLost: r.recovered && r.clusterStatus(n).Epoch == 0}
	reg.writes = append(reg.writes, w)
	r.changes.count++
	stops := n.stops
	exitCode := r.command(n, args...)
	w.endedAt = time.Now()
	switch {
	case exitCode == 0:
		w.outcome = acknowledged
	case exitCode == exitNoQuorum || (exitCode == exitFailure && n.stops == stops):
		w.outcome = rejected
	}
	return exitCode == 0
}

// setKey must succeed where a quorum is promised. It tries again for as long as an election may take.
func (r *run) setKey(n *node) bool {
	for start := time.Now(); ; r.observeFor(time.Second) {
		stops := n.stops
		reg, value, hasSucceeded := r.writeNextKey(n)
		if hasSucceeded && n.stops == stops && r.promises.isInStep() && !r.recovered {
			if got, ok := reg.read(n); ok && got != value {
				r.violate(truthfulCommands, "%s has acknowledged %s=%s, and serves %q", n, reg.name, value, got)
			}
		}
		if !r.isEnforced("a change is accepted", noQuorum.unless(n.isUp() && r.promises.hasQuorum(n))) || hasSucceeded {
			return hasSucceeded
		}
		if time.Since(start) > voterSettleTime && time.Since(r.promises.changedAt) > voterSettleTime {
			r.violate(clientsServed, "%s rejects changes, although the cluster should tolerate its failures", n)
		}
	}
}

// setKeys makes changes back to back until one fails, so that a fault finds one in progress.
func (r *run) setKeys(n *node, _ []string) bool {
	for range 8 {
		if _, _, hasSucceeded := r.writeNextKey(n); !hasSucceeded {
			return false
		}
	}
	return true
}

// writeNextKey sets each key twice.
func (r *run) writeNextKey(n *node) (reg *register, value string, hasSucceeded bool) {
	key := fmt.Sprint("key", r.changes.count/2)
	value = fmt.Sprint("value", r.changes.count)
	reg = r.register(key, absent, readPath("/flag?key="+key))
	return reg, value, r.write(n, reg, value, "keyval", "set", "flags", key, value)
}

// churn makes enough changes for a node to write a snapshot when it stops.
func (r *run) churn(n *node, _ []string) bool {
	exitCode := 0
	r.observeWhile(func() {
		for i := 0; i < 300 && exitCode == 0; i++ {
			exitCode, _ = n.RunWithin(commandTimeout, "keyval", "set", "flags", "churn", fmt.Sprint(i))
		}
	})
	return exitCode == 0
}

func (r *run) deleteKey(n *node, _ []string) bool {
	reg := r.oldestPresent("key")
	return r.write(n, reg, absent, "keyval", "delete", "flags", reg.name)
}

func (r *run) addServer(n *node, _ []string) bool {
	addr := fmt.Sprint("127.0.0.1:", 1000+r.changes.count)
	reg := r.register(addr, absent, func(n *node) (string, bool) {
		states, err := r.serverStates(n, "unused")
		if states[addr] == "" {
			return absent, err == nil
		}
		return "added", true
	})
	return r.write(n, reg, "added", "upstream", "add", "unused", addr)
}

func (r *run) removeServer(n *node, _ []string) bool {
	reg := r.oldestPresent("127.0.0.1:")
	return r.write(n, reg, absent, "upstream", "remove", "unused", reg.name)
}

// checkChanges checks the registers on all nodes that have started.
func (r *run) checkChanges() {
	for _, n := range filter(r.running(), func(n *node) bool { return !n.starting }) {
		r.checkChangesOn(n, r.promises.mayLagBehind())
	}
}

// checkChangesOn checks that a node has kept what it had, and that it has all acknowledged changes unless it may lag.
func (r *run) checkChangesOn(n *node, mayLag exception) {
	for _, reg := range r.changes.registers {
		last := reg.writes[len(reg.writes)-1]
		if last.endedAt.IsZero() || time.Since(last.endedAt) < time.Second {
			continue
		}
		value, ok := reg.read(n)
		if !ok {
			continue
		}
		mayBeReverting := exception("a rollout is being reverted").when(last.outcome != acknowledged && time.Since(last.endedAt) < spreadTime)
		if r.isEnforced("a node has all changes", mayLag, mayBeReverting) {
			r.checkValue(n, reg, value)
		}
		r.checkNotOlder(n, reg, value)
	}
}

func (r *run) checkValue(n *node, reg *register, value string) {
	if slices.Contains(reg.possibleValues(), value) {
		return
	}
	if slices.ContainsFunc(reg.writes, func(w *write) bool { return w.value == value && w.outcome == acknowledged }) {
		r.violate(changesKept, "%s is %q on %s, although %q was acknowledged later", reg.name, value, n, reg.possibleValues())
	}
	r.violate(truthfulCommands, "%s is %q on %s, which was reported as not applied", reg.name, value, n)
}

// checkNotOlder checks that a node never returns to an earlier value, even if it restarts alone.
func (r *run) checkNotOlder(n *node, reg *register, value string) {
	seen := reg.seen[n]
	later := slices.IndexFunc(reg.writes[seen.index:], func(w *write) bool { return w.value == value })
	isUnknown := slices.ContainsFunc(reg.writes, func(w *write) bool { return w.value == value && w.outcome == unknown })
	if r.isEnforced("a node keeps its changes", quorumRecovered.when(r.recovered), reg.writes[seen.index].mayBeUndone) && later < 0 && !isUnknown {
		r.violate(changesKept, "%s was %q on %s, and is %q again", reg.name, reg.writes[seen.index].value, n, value)
	}
	if later > 0 && reg.writes[seen.index+later].outcome == acknowledged {
		reg.seen[n] = sighting{index: seen.index + later, since: time.Now()}
	}
}

// forgetSightings forgets those of a node from a time on.
func (r *run) forgetSightings(n *node, from time.Time) {
	for _, reg := range r.changes.registers {
		if !reg.seen[n].since.Before(from) {
			delete(reg.seen, n)
		}
	}
}

// writesMissingOn returns those that a recovery on a node may lose.
func (r *run) writesMissingOn(n *node) (missing []*write) {
	for _, reg := range r.changes.registers {
		value, ok := reg.read(n)
		known := slices.IndexFunc(reg.writes, func(w *write) bool { return ok && w.value == value && w.outcome == acknowledged })
		missing = append(missing, reg.writes[max(known, 0)+1:]...)
	}
	return missing
}

// checkAgreement checks that all nodes have the same values.
func (r *run) checkAgreement() error {
	nodes := r.running()
	for _, reg := range r.changes.registers {
		want, _ := reg.read(nodes[0])
		for _, n := range nodes {
			if got, ok := reg.read(n); got != want || !ok {
				return fmt.Errorf("%s is %q on %s, and %q on %s", reg.name, want, nodes[0], got, n)
			}
		}
	}
	return nil
}
