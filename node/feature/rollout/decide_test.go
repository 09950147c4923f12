package rollout

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/capability"
)

// decisionCase is a call of decideNextPhase.
type decisionCase struct {
	phase   Phase
	nodes   string // the states of a, b and c; a stores the files and is the canary
	options string
	want    string // the next phase, then the canary, the reason or the note, then the unconfirmed nodes
}

func checkDecisions(t *testing.T, cases []decisionCase) {
	t.Helper()
	// A node is written as its state: a report, or why there is none.
	states := map[string]*nodeReport{
		"ok": {Shared: true, Ready: true, Requests: 1}, "busy": {Shared: true, Ready: true, Requests: 9}, "drained": {Shared: true, Requests: 99},
		"own": {}, "storing": {Storing: []string{"id"}}, "refuses": {Shared: true, Refusal: "bad"}, "failed": {Shared: true, Ready: true, Error: "bind"},
		"errors": {Shared: true, Ready: true, WatchFailure: "errors rose"}, "passed": {Shared: true, Ready: true, WatchResult: "fine"},
		"pending": nil, "dead": nil, "full": nil, "joining": nil,
		"stuck": {Shared: true, Error: "dns", Refusal: "dns"}, "fixable": {Shared: true, Ready: true, Requests: 99, Error: "dns"},
		"low": {Shared: true, Ready: true, Requests: 99}, "reverted": {Shared: true, Ready: true, Active: versionID{Number: 7}},
	}
	lacks := map[string]capability.Set{
		"dead":    capability.All,
		"full":    capability.CanStore | capability.FollowsLog,
		"joining": capability.Member | capability.FollowsLog,
		"low":     capability.CanStore,
	}
	for _, tc := range cases {
		has := func(option string) bool { return slices.Contains(strings.Fields(tc.options), option) }
		r := storedRollout{
			Rollout:    Rollout{ID: "id", Phase: tc.phase, WatchMS: 1000, DryRun: has("dry"), Rollback: has("back"), SkipImpaired: has("skip")},
			UploaderID: "a",
		}
		if tc.phase != Validating {
			r.CanaryID = "a"
			r.Canary = "a"
			r.ReadyIDs = []string{"a", "b"}
		}
		if has("now") || has("back") {
			r.WatchMS = 0
		}
		if has("without-c") {
			r.Skipped = []string{"c"}
		}
		var elapsed time.Duration
		for option, d := range map[string]time.Duration{"soon": 6 * time.Second, "late": time.Hour} {
			if has(option) {
				elapsed = d
			}
		}
		var nodes []observedNode
		for i, state := range strings.Fields(tc.nodes) {
			name := string(rune('a' + i))
			nodes = append(nodes, observedNode{name, name, state != "dead", capability.All &^ lacks[state], states[state]})
		}
		next := decideNextPhase(r, nodes, elapsed)
		got := strings.TrimSpace(fmt.Sprint(next.Phase, " ", strings.TrimPrefix(next.Canary, r.Canary), next.Failure, next.Note))
		for _, n := range next.Unconfirmed {
			got += " -" + n.Node
		}
		if got != tc.want {
			t.Errorf("%s with %s %s: got %q, want %q", tc.phase, tc.nodes, tc.options, got, tc.want)
		}
	}
}

func TestDecide(t *testing.T) {
	checkDecisions(t, []decisionCase{
		{StoringFiles, "storing ok ok", "", "storing"},
		{StoringFiles, "pending ok ok", "", "storing"},
		{StoringFiles, "dead ok ok", "", "refused node a did not finish storing the files"},
		{StoringFiles, "ok ok ok", "", "refused node a did not finish storing the files"},
		{StoringFiles, "storing ok ok", "late", "refused node a did not finish storing the files"},

		{Validating, "ok busy drained", "", "watching b"},
		{Validating, "drained ok own", "", "watching b -c"},
		{Validating, "drained dead own", "", "watching a -b -c"},
		{Validating, "ok ok dead", "now", "activating -c"},
		{Validating, "ok ok ok", "dry", "validated"},
		{Validating, "ok pending refuses", "", "validating"},
		{Validating, "ok refuses refuses", "", "refused the configuration is invalid on nodes b, c"},
		{Validating, "ok pending ok", "late", "refused node b did not validate the configuration version within 30s" + skipImpairedHint},
		{Validating, "own own dead", "", `refused no reachable node has a "shared_config" block in its local configuration file`},

		{WatchingCanary, "ok dead failed", "", "watching"},
		{WatchingCanary, "pending ok ok", "", "watching"},
		{WatchingCanary, "passed pending dead", "", "activating on node a, fine"},
		{WatchingCanary, "errors ok ok", "", "rolling_back on node a, errors rose"},
		{WatchingCanary, "failed ok ok", "", "rolling_back the version could not be activated on node a"},
		{WatchingCanary, "drained ok ok", "", "rolling_back node a stopped being ready"},
		{WatchingCanary, "dead ok ok", "", "rolling_back node a became unreachable"},
		{WatchingCanary, "ok ok ok", "late", "rolling_back node a did not report whether the new version raised its error rate"},

		{Activating, "ok ok own", "", "done -c"},
		{Activating, "ok ok dead", "", "done -c"}, // c was not ready before either
		{Activating, "ok pending ok", "", "activating"},
		{Activating, "ok pending failed", "", "rolling_back the version could not be activated on node c"},
		{Activating, "ok dead ok", "", "rolling_back node b became unreachable"},
		{Activating, "ok drained ok", "", "rolling_back node b stopped being ready"},
		{Activating, "ok pending ok", "late", "rolling_back node b did not activate the configuration version within 30s" + skipImpairedHint},

		{RollingBack, "pending ok ok", "", "rolling_back"},
		{RollingBack, "pending ok ok", "late", "rolled_back -a"},
		{RollingBack, "dead failed ok", "", "rolled_back -a"},
	})
}

func TestDecideWithImpairedNodes(t *testing.T) {
	const full = "cannot store the Raft log"
	checkDecisions(t, []decisionCase{
		{StoringFiles, "full ok ok", "soon", "refused node a did not finish storing the files"},

		{Validating, "ok ok full", "", "validating"},
		{Validating, "ok pending full", "soon", "refused node c " + full + skipImpairedHint},
		{Validating, "ok ok full", "skip", "watching a -c"},
		{Validating, "ok ok full", "skip dry", "validated -c"},
		{Validating, "ok ok joining", "", "watching a -c"},
		{Validating, "ok ok pending", "skip soon", "validating"},
		{Validating, "ok ok pending", "skip late", "watching a -c"},
		{Validating, "ok pending pending", "skip late", "refused nodes b, c did not validate the configuration version within 30s"},
		{Validating, "ok ok stuck", "", "refused the configuration is invalid on node c, " +
			"and node c does not run the current version of the shared configuration" + skipImpairedHint},
		{Validating, "ok ok stuck", "skip", "watching a -c"},
		{Validating, "ok ok refuses", "skip", "refused the configuration is invalid on node c"},
		{Validating, "stuck stuck stuck", "skip", "refused the configuration is invalid on nodes a, b, c"},
		{Validating, "fixable low ok", "", "watching c"},
		{Validating, "drained low drained", "", "watching b"},
		{Validating, "fixable fixable fixable", "", "watching a"},

		{WatchingCanary, "full ok ok", "skip soon", "rolling_back node a " + full},

		{Activating, "ok full ok", "soon", "rolling_back node b " + full + skipImpairedHint},
		{Activating, "ok full ok", "skip", "done -b"},
		{Activating, "ok ok pending", "skip without-c", "done -c"},
		{Activating, "ok failed ok", "skip", "rolling_back the version could not be activated on node b"},
		{Activating, "ok reverted ok", "", "activating"},

		{RollingBack, "full ok ok", "", "rolled_back -a"},
		{RollingBack, "pending ok ok", "soon", "rolled_back -a"},
	})
}

func TestDecideRollback(t *testing.T) {
	checkDecisions(t, []decisionCase{
		{Validating, "ok ok full", "back", "activating -c"},
		{Validating, "ok ok pending", "back", "validating"},
		{Validating, "ok ok pending", "back soon", "activating -c"},
		{Validating, "ok pending pending", "back soon", "validating"},
		{Validating, "ok pending pending", "back late", "activating -b -c"},
		{Validating, "pending pending pending", "back late", "refused nodes a, b, c did not validate the configuration version within 30s"},
		{Validating, "ok ok refuses", "back", "activating -c"},
		{Validating, "ok dead refuses", "back", "activating -b -c"},
		{Validating, "ok stuck stuck", "back", "activating -b -c"},
		{Validating, "ok refuses refuses", "back", "refused the configuration is invalid on nodes b, c"},
		{Validating, "fixable fixable fixable", "back", "activating"},

		{Activating, "ok dead drained", "back", "done -b"},
		{Activating, "ok failed pending", "back", "activating"},
		{Activating, "ok ok pending", "back soon", "done -c"},
		{Activating, "ok ok pending", "back without-c", "done -c"},
	})
}
