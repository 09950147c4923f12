package matrix

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/admin"
)

// TestEveryWriteRouteAndControllerHasRow keeps a new feature from skipping the matrix.
func TestEveryWriteRouteAndControllerHasRow(t *testing.T) {
	registered := map[string]bool{}
	for _, feature := range clusterFeatures(t) {
		for _, route := range feature.Routes() {
			if route.Method != http.MethodGet {
				registered[route.String()] = true
			}
		}
		for _, controller := range feature.Controllers() {
			registered[controller.Name] = true
		}
	}
	covered := map[string]bool{}
	for _, op := range operations() {
		for _, name := range op.covers {
			covered[name] = true
			if !registered[name] {
				t.Errorf("the operation %s covers %q, which is neither a write route nor a controller", op.name, name)
			}
		}
	}
	for _, name := range harness.SortedKeys(registered) {
		if !covered[name] {
			t.Errorf("no operation of the matrix covers %q; see \"Adding a row\" in cluster-test/README.md", name)
		}
	}
}

// TestEveryChangingRouteIsAudited keeps a new operation out of the API until it has a name in the audit log.
func TestEveryChangingRouteIsAudited(t *testing.T) {
	changesNothing := map[string]bool{"POST /explain": true, "POST /config/diff": true}
	for _, feature := range clusterFeatures(t) {
		for _, route := range feature.Routes() {
			returnsFile := route.Response == reflect.TypeFor[admin.File]()
			needsAction := returnsFile || (route.Method != http.MethodGet && !changesNothing[route.String()])
			if needsAction && route.Action == "" {
				t.Errorf("%s changes or exports something, but has no Action", route.String())
			}
			if route.Action != "" && !strings.Contains(harness.ReadDoc(t, "reference/audit.md"), "`"+route.Action+"`") {
				t.Errorf("docs/reference/audit.md does not list the action %s", route.Action)
			}
		}
	}
}

// clusterFeatures returns the features of a node with a shared configuration.
func clusterFeatures(t *testing.T) (features []admin.Feature) {
	nodetest.Run(t, 1, func(c *nodetest.Cluster) {
		c.Nodes[0].MainConf = "shared_config {}"
		c.Start("")
		features = c.Nodes[0].Features()
	})
	return features
}
