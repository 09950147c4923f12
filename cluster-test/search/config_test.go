package search

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const initialVersion = "initial"

// watchTime is how long a rollout may watch one node.
const watchTime = 10 * time.Second

func hasSharedConfig(s settings) bool { return s.is("config", "shared") }

func configOperations() map[string]operation {
	reload := func(r *run, n *node, _ []string) bool { return r.command(n, "-s", "reload") == 0 }
	return map[string]operation{
		"reload": command{weight: 2, run: reload}.operation(),
		"apply": command{
			weight:     9,
			parameters: []choices{{"now", "watched", "broken"}},
			delays:     duringSeconds,
			suits:      hasSharedConfig,
			run:        (*run).applyConfig,
		}.operation(),
		"rollback": command{
			followUpWeight: 3,
			delays:         duringSeconds,
			suits:          hasSharedConfig,
			isPossible:     func(r *run) bool { return r.replacedVersion() != "" },
			run:            (*run).rollBackConfig,
		}.operation(),
	}
}

// writeSharedConfig returns the path of a version for "weir config apply".
func (r *run) writeSharedConfig(version string, checkStatus int) string {
	path := filepath.Join(r.Dir, version+".conf")
	r.Must(os.WriteFile(path, []byte("http { access_log off; "+r.httpBlock(version, checkStatus)+" }"), 0o600))
	return path
}

func (r *run) versionRegister() *register {
	return r.register("the version", initialVersion, readPath("/version"))
}

// disturbActivation notes that a node may not learn that the latest version has become the current one.
func (r *run) disturbActivation() {
	if !hasSharedConfig(r.settings) {
		return
	}
	writes := r.versionRegister().writes
	if last := writes[len(writes)-1]; len(writes) > 1 && (last.endedAt.IsZero() || time.Since(last.endedAt) < time.Second) {
		last.mayBeUndone = "a fault has struck during the activation of a version"
	}
}

// agreementLimit returns how long after a repair the nodes may differ. A rollout of unknown outcome may resume then, one node at a time.
func (r *run) agreementLimit() time.Duration {
	if hasSharedConfig(r.settings) && slices.ContainsFunc(r.versionRegister().writes, func(w *write) bool { return w.outcome == unknown }) {
		return reportTime + time.Duration(len(r.nodes))*watchTime
	}
	return reportTime
}

// applyConfig applies a version at once or with a watch. A broken one fails only /check, so that the other checks still apply.
func (r *run) applyConfig(n *node, args []string) bool {
	kind := args[0]
	version := fmt.Sprint(kind, r.changes.count)
	status := http.StatusOK
	options := []string{"--skip-impaired"}
	switch kind {
	case "now":
		options = append(options, "--now")
	case "broken":
		status = http.StatusInternalServerError
		defer r.requestCheckPages()()
	}
	reg := r.versionRegister()
	wasSound := !strings.Contains(fmt.Sprint(reg.possibleValues()), "broken")
	mayFail := r.promises.mayDisturbCommand()
	hasSucceeded := r.write(n, reg, version, append([]string{"config", "apply", r.writeSharedConfig(version, status)}, options...)...)
	if r.isEnforced("a rollout ends as it should", mayFail(), exception("a broken version is current").unless(wasSound)) {
		if hasSucceeded == (kind == "broken") {
			r.violate(truthfulCommands, "the rollout of %s has the wrong result", version)
		}
	}
	return hasSucceeded != (kind == "broken")
}

// requestCheckPages gives each node steady requests for /check, which begin early enough to serve as a baseline.
func (r *run) requestCheckPages() (stop func()) {
	nodes := r.running()
	done := make(chan struct{})
	go inParallel(nodes, func(_ int, n *node) {
		for {
			select {
			case <-done:
				return
			case <-time.After(250 * time.Millisecond):
				getLocally(n, "/check")
			}
		}
	})
	defer r.postponeStrike()()
	r.observeFor(6 * time.Second)
	return func() { close(done) }
}

// replacedVersion returns the version that a rollback must restore, or "" if that is not certain.
func (r *run) replacedVersion() string {
	writes := r.versionRegister().writes
	last := writes[len(writes)-1]
	isRollback := len(filter(writes, func(w *write) bool { return w.value == last.value })) > 1
	if len(writes) < 2 || isRollback || r.recovered || slices.ContainsFunc(writes, func(w *write) bool { return w.outcome != acknowledged }) {
		return ""
	}
	return writes[len(writes)-2].value
}

func (r *run) rollBackConfig(n *node, _ []string) bool {
	return r.write(n, r.versionRegister(), r.replacedVersion(), "config", "rollback")
}

// retryInterruptedLoads acts like an operator who finds that a node was killed while it loaded the shared configuration.
func (r *run) retryInterruptedLoads() {
	r.observeFor(time.Second)
	for _, n := range r.running() {
		if wasKilledWhileLoading(n) {
			r.command(n, "-s", "reload")
		}
	}
}

func wasKilledWhileLoading(n *node) bool { return strings.Contains(n.Log(), "killed while loading") }
