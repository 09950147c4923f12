package monitor

import (
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/jsonrename"
)

// TestRPCFormats pins the requests and responses that nodes exchange. Members may be added but not renamed or removed.
func TestRPCFormats(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	for _, format := range []struct {
		name  string
		value any
	}{
		{"activity", NodeActivity{}},
		{"figures", LiveStats{}},
		{"health-report", healthReport{}},
		{"history-copy", copyReceipt{}},
		{"history-copy-request", history.Excerpt{}},
		{"history-events", history.Event{}},
		{"history-events-request", EventQuery{}},
		{"history-series", history.Series{}},
		{"history-series-request", history.Query{}},
		{"history-totals", archivedTotals{}},
		{"routes-request", sampleRequest{}},
		{"server-attempts", comparison{}},
		{"server-attempts-request", serverRef{}},
		{"traces", TracedRequest{}},
		{"traces-request", TraceQuery{}},
	} {
		out.WriteString(golden.RenamedJSONShape(format.name, reflect.TypeOf(format.value), jsonrename.Wire))
	}
	golden.Compare(t, "testdata/rpc.txt", out.String())
}
