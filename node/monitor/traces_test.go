package monitor

import (
	"encoding/json"
	"testing"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// FuzzParseRequestQuery checks that an accepted query is within its limits and reaches other nodes unchanged.
func FuzzParseRequestQuery(f *testing.F) {
	for _, seed := range []string{
		"", "status=5xx&limit=1000", "status=-1xx", "status=xx", "client=::ffff:10.0.0.1",
		"client=fe80::1%25eth0", "client=10.0.0.0/8&since=10m", "limit=0", "min_ms=-1",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		values := admin.Params{}
		_ = values.AddQuery(text, TracesEndpoint.Query) // use what could be parsed
		q, err := ParseTraceQuery(values)
		if err != nil {
			if admin.CodeOf(err) != admin.BadParameter {
				t.Errorf("got %v, want BadParameter", err)
			}
			return
		}
		var remote TraceQuery
		if body, err := json.Marshal(q); err != nil || json.Unmarshal(body, &remote) != nil || remote.Client != q.Client || remote.MaxStatus != q.MaxStatus {
			t.Errorf("%+v arrives as %+v", q, remote)
		}
		if q.Details || q.Limit < 1 || q.Limit > MaxTraceLimit || q.MinMS < 0 || q.Since < 0 || q.MinStatus > q.MaxStatus {
			t.Errorf("accepted %+v", q)
		}
		q.matches(&lb.Traced{Client: "10.0.0.1"})
	})
}
