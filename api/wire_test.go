package api

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/keyvals"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/jsonrename"
)

// TestWireFormats pins the documents of the API that are also stored or sent between nodes. Members may be added but not renamed or
// removed.
func TestWireFormats(t *testing.T) {
	t.Parallel()
	documents := map[string]any{
		"api-response":    admin.APIResponse{},
		"certificate":     certs.Info{},
		"config-rollout":  rollout.Rollout{},
		"config-version":  rollout.Version{},
		"keyval-change":   keyvals.Change{},
		"node-info":       members.NodeInfo{},
		"peer":            servers.Peer{},
		"peer-health":     servers.PeerHealthView{},
		"process":         lifecycle.ProcessStatus{},
		"release":         release.Release{},
		"server-counters": servers.ServerCounters{},
		"upgrade":         lifecycle.UpgradeRequest{},
	}
	var out strings.Builder
	for _, name := range slices.Sorted(maps.Keys(documents)) {
		out.WriteString(golden.RenamedJSONShape(name, reflect.TypeOf(documents[name]), jsonrename.Wire))
	}
	golden.Compare(t, "testdata/wire.txt", out.String())
}
