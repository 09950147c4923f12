package rollout

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	// A node is written as its state: a report, or why there is none.
	states := map[string]*nodeReport{
		"ok": {Shared: true, Ready: true, Requests: 1}, "busy": {Shared: true, Ready: true, Requests: 9}, "drained": {Shared: true, Requests: 99},
		"own": {}, "storing": {Storing: []string{"id"}}, "refuses": {Shared: true, Refusal: "bad"}, "failed": {Shared: true, Ready: true, Error: "bind"},
		"errors": {Shared: true, Ready: true, WatchFailure: "errors rose"}, "passed": {Shared: true, Ready: true, WatchResult: "fine"},
		"pending": nil, "dead": nil,
	}
	for _, tc := range []struct {
		phase   Phase
		nodes   string // the states of a, b and c; a stores the files and is the canary
		options string
		want    string // the next phase, then the canary, the reason or the note
	}{
		{StoringFiles, "storing ok ok", "", "storing"},
		{StoringFiles, "pending ok ok", "", "storing"},
		{StoringFiles, "dead ok ok", "", "refused node a did not finish storing the files"},
		{StoringFiles, "ok ok ok", "", "refused node a did not finish storing the files"},
		{StoringFiles, "storing ok ok", "late", "refused node a did not finish storing the files"},

		{Validating, "ok busy drained", "", "watching b"},
		{Validating, "drained ok own", "", "watching b"},
		{Validating, "drained dead own", "", "watching a"},
		{Validating, "ok ok dead", "now", "activating"},
		{Validating, "ok ok ok", "dry", "validated"},
		{Validating, "ok pending refuses", "", "validating"},
		{Validating, "ok refuses refuses", "", "refused the configuration is invalid on nodes b, c"},
		{Validating, "ok pending ok", "late", "refused node b did not validate the configuration version within 30s"},
		{Validating, "own own dead", "", `refused no reachable node has a "shared_config" block in its local configuration file`},

		{WatchingCanary, "ok dead failed", "", "watching"},
		{WatchingCanary, "pending ok ok", "", "watching"},
		{WatchingCanary, "passed pending dead", "", "activating on node a, fine"},
		{WatchingCanary, "errors ok ok", "", "rolling_back on node a, errors rose"},
		{WatchingCanary, "failed ok ok", "", "rolling_back the version could not be activated on node a"},
		{WatchingCanary, "drained ok ok", "", "rolling_back node a stopped being ready"},
		{WatchingCanary, "dead ok ok", "", "rolling_back node a became unreachable"},
		{WatchingCanary, "ok ok ok", "late", "rolling_back node a did not report whether the new version raised its error rate"},

		{Activating, "ok ok own", "", "done"},
		{Activating, "ok ok dead", "", "done"}, // c was not ready before either
		{Activating, "ok pending ok", "", "activating"},
		{Activating, "ok pending failed", "", "rolling_back the version could not be activated on node c"},
		{Activating, "ok dead ok", "", "rolling_back node b became unreachable"},
		{Activating, "ok drained ok", "", "rolling_back node b stopped being ready"},
		{Activating, "ok pending ok", "late", "rolling_back node b did not activate the configuration version within 30s"},

		{RollingBack, "pending ok ok", "", "rolling_back"},
		{RollingBack, "pending ok ok", "late", "rolled_back"},
		{RollingBack, "dead failed ok", "", "rolled_back"},
	} {
		r := storedRollout{Rollout: Rollout{ID: "id", Phase: tc.phase, WatchMS: 1000, DryRun: tc.options == "dry"}, UploaderID: "a"}
		if tc.phase != Validating {
			r.CanaryID = "a"
			r.Canary = "a"
			r.ReadyIDs = []string{"a", "b"}
		}
		var nodes []observedNode
		for i, state := range strings.Fields(tc.nodes) {
			name := string(rune('a' + i))
			nodes = append(nodes, observedNode{name, name, state != "dead", states[state]})
		}
		if tc.options == "now" {
			r.WatchMS = 0
		}
		next := decideNextPhase(r, nodes, map[string]time.Duration{"late": time.Hour}[tc.options])
		if got := strings.TrimSpace(fmt.Sprint(next.Phase, " ", strings.TrimPrefix(next.Canary, r.Canary), next.Failure, next.Note)); got != tc.want {
			t.Errorf("%s with %s %s: got %q, want %q", tc.phase, tc.nodes, tc.options, got, tc.want)
		}
	}
}

func TestErrorsRose(t *testing.T) {
	for _, tc := range []struct {
		before, after RequestCounts
		want          bool
	}{
		{RequestCounts{1000, 0}, RequestCounts{5, 5}, true},
		{RequestCounts{1000, 0}, RequestCounts{4, 4}, false},
		{RequestCounts{}, RequestCounts{5, 5}, true},
		{RequestCounts{10000, 0}, RequestCounts{1000, 30}, true},
		{RequestCounts{100000, 0}, RequestCounts{100000, 500}, false}, // significant, but small
		{RequestCounts{1000, 200}, RequestCounts{100, 28}, false},     // within chance
		{RequestCounts{1000, 200}, RequestCounts{100, 60}, true},
		{RequestCounts{1000, 1000}, RequestCounts{100, 100}, false}, // no worse than before
		{RequestCounts{3, 3}, RequestCounts{100, 50}, false},
	} {
		if got := errorRateIncreased(tc.before, tc.after); got != tc.want {
			t.Errorf("errorsRose(%s, %s) = %t", tc.before, tc.after, got)
		}
	}
}

// TestBaselineExcludesEarlierVersions checks that the errors of a version that was just rolled back cannot hide those of
// the next one.
func TestBaselineExcludesEarlierVersions(t *testing.T) {
	var w trafficWindow
	for second := range uint64(100) {
		w.record(RequestCounts{10 * second, second})
	}
	if got := w.recentSinceActivation(RequestCounts{1000, 100}); got != (RequestCounts{310, 31}) {
		t.Errorf("baseline is %s", got)
	}
	w.totalAtActivation = RequestCounts{990, 100}
	if got := w.recentSinceActivation(RequestCounts{1000, 100}); got != (RequestCounts{10, 0}) {
		t.Errorf("baseline after an activation is %s", got)
	}
}
