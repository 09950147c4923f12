package audit

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

type testEdit struct {
	Key    string `json:"key"`
	DryRun bool   `json:"dry_run"`
}

type testFeature struct{ admin.BaseFeature }

func (testFeature) Routes() []admin.Route {
	edit := admin.Endpoint[testEdit, admin.None]{Method: "POST", Path: "/zones/{zone}", Role: admin.RoleOperator, Action: "keyval.set"}
	export := admin.Endpoint[admin.None, admin.None]{Method: "GET", Path: "/backup", Role: admin.RoleAdmin, Action: "backup.export"}
	describe := func(a *admin.Action, _ admin.Params, body testEdit) {
		a.Key = body.Key
		a.DryRun = body.DryRun
	}
	return []admin.Route{
		edit.HandleDescribed(describe, func(*admin.Request, testEdit) (admin.None, error) { return admin.None{}, nil }),
		export.Handle(func(*admin.Request, admin.None) (admin.None, error) {
			return admin.None{}, admin.Errorf(admin.CommandFailed, "text of the configuration")
		}),
	}
}

func serve(table *admin.Table, caller admin.Caller, method, target, body string) (any, error) {
	r := &admin.Request{Request: httptest.NewRequest(method, target, strings.NewReader(body)), ResponseHeader: http.Header{}, Caller: caller}
	return table.Serve(r, admin.SplitPath(r.URL.EscapedPath()))
}

func TestTableAuditsEveryOutcome(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	table := admin.NewTable(nil, n.Service, testFeature{})
	ci := admin.Caller{Name: "ci", Role: admin.RoleAdmin}
	viewer := admin.Caller{Name: "monitor", Role: admin.RoleViewer}
	revoked := admin.Caller{Name: "old", Rejection: admin.Errorf(admin.Unauthorized, "revoked")}
	for _, r := range []struct {
		caller               admin.Caller
		method, target, body string
	}{
		{ci, "POST", "/zones/bans?reason=abuse", `{"key":"192.0.2.7"}`},
		{ci, "POST", "/zones/dry", `{"dry_run":true}`},
		{ci, "POST", "/zones/weir_" + strings.Repeat("x", 43), `{"hunter2":1}`},
		{ci, "GET", "/backup", ""},
		{ci, "GET", "/audit", ""},
		{viewer, "POST", "/zones/bans", `{"key":"192.0.2.8"}`},
		{viewer, "POST", "/zones/bans?unknown=1", ""},
		{revoked, "GET", "/audit", ""},
	} {
		_, _ = serve(table, r.caller, r.method, r.target, r.body)
	}
	n.check(
		"ci keyval.set bans 192.0.2.7 succeeded",
		"ci keyval.set (token) failed",
		"ci backup.export failed",
		"monitor keyval.set bans 192.0.2.8 refused",
		"monitor keyval.set bans refused",
		"old api.read /audit refused",
	)
	for _, c := range []struct {
		caller       admin.Caller
		query        string
		has, lacking []string
	}{
		{ci, "", []string{"abuse", "192.0.2.7", "text of the configuration"}, []string{"hunter2", "xxx"}},
		{viewer, "", []string{"abuse", "CommandFailed", `"warning"`}, []string{"192.0.2.7", "text of the configuration"}},
		{viewer, "?target=192.0.2.7", nil, []string{"bans"}},
		{ci, "?person=monitor&action=keyval&limit=1", []string{`"more":true`}, []string{"abuse"}},
		{ci, "?outcome=failed&since=1h", []string{"backup.export"}, []string{"refused"}},
		{ci, "?until=1h", []string{`"entries":[]`}, nil},
	} {
		list, err := serve(table, c.caller, "GET", "/audit"+c.query, "")
		text := string(jsonLine(list))
		for _, part := range c.has {
			if !strings.Contains(text, part) {
				t.Errorf("%s%s lacks %s: %s%v", c.caller.Name, c.query, part, text, err)
			}
		}
		for _, part := range c.lacking {
			if strings.Contains(text, part) {
				t.Errorf("%s%s has %s: %s", c.caller.Name, c.query, part, text)
			}
		}
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 10, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"90m":                  "2026-03-10 09:30:00",
		"7d":                   "2026-03-03 11:00:00",
		"2026-01-31":           "2026-01-30 23:00:00",
		"2026-01-31 08:00":     "2026-01-31 07:00:00",
		"2026-01-31T08:00:00Z": "2026-01-31 08:00:00",
		"-1h":                  "",
		"yesterday":            "",
	} {
		got, err := parseTime("since", text, now)
		if (err != nil) != (want == "") || (err == nil && got.UTC().Format(time.DateTime) != want) {
			t.Errorf("%s: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func FuzzParseFilter(f *testing.F) {
	f.Add("7d", "100")
	f.Fuzz(func(t *testing.T, since, limit string) {
		filter, err := ParseFilter(admin.Params{"since": since, "limit": limit}, time.Now())
		if err == nil && (filter.Limit < 1 || filter.Limit > maxLimit) {
			t.Errorf("limit %d", filter.Limit)
		}
	})
}
