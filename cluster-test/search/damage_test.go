package search

import (
	"os"
	"strings"
	"time"
)

// damagedFiles are those that a node can fetch again, by their names in a step.
var damagedFiles = map[string]string{"log": "data/raft/raft.db", "state": "data/state/lkg.bin"}

func damageOperations() map[string]operation {
	hasCopies := func(r *run) bool { return len(r.running()) >= 3 && r.promises.isIntact() && r.promises.isInStep() }
	parameters := []choices{{"log", "log", "state"}, {"empty", "garbage"}}
	return map[string]operation{
		"damage": command{weight: 2, parameters: parameters, isPossible: hasCopies, run: (*run).damage}.operation(),
	}
}

// damage overwrites a file of a node between a crash and its restart.
func (r *run) damage(n *node, args []string) bool {
	r.stop("kill", n)
	contents := ""
	if args[1] == "garbage" {
		contents = strings.Repeat("garbage\n", 4096)
	}
	r.Must(os.WriteFile(n.Path(damagedFiles[args[0]]), []byte(contents), 0o600))
	if args[0] == "state" {
		r.forgetSightings(n, time.Time{})
		r.promises.nodeAdded(n)
	}
	r.start(n)
	return true
}

// recoveryPlots leave a node with less than the others have, or with another log.
func recoveryPlots() choices {
	return choices{
		"set-keys|add-server; damage * * leader|holder|standby; wait 20s; stop * leader|others; wait 20s",
		"churn; damage log * leader|standby; set-keys; wait 50s; damage; wait 20s",
		"churn; restart quit all; wait 20s; set-keys; wait 5s; wait 20s; stop * standbys; restart kill|power-off oldest; wait 20s",
		"churn; restart quit holder; wait 20s; set-keys; wait 5s; wait 20s; stop * standbys; break disk * oldest; wait 20s; repair",
		"damage; wait 50s; break peers|raft-port|segment dead leader|standby; wait 20s; recover; wait 1s|20s; repair; set-key; wait 50s",
		"damage; wait 20s; stop * standbys; wait 20s; recover; set-keys; start; wait 1s|20s; restart * oldest|all; wait 20s",
		"break disk refusing|dead leader; set-keys; wait 20s; restart * same; wait 20s; repair; wait 70s; damage; wait 20s",
	}
}
