package audit

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-lb/weir/node/admin"
)

// cutOffSessions has sessions, but cannot confirm them. It also has some writes.
type cutOffSessions struct{ admin.BaseFeature }

func (cutOffSessions) HasSession(string) bool { return true }

func (cutOffSessions) ConfirmSession(context.Context, string) error { return errors.New("no quorum") }

func (cutOffSessions) Routes() (list []admin.Route) {
	for _, name := range []string{"add", "set"} {
		e := admin.Endpoint[testEdit, admin.None]{Method: "POST", Path: "/" + name + "/{server}", Role: admin.RoleOperator, Mode: admin.Write}
		e.Action = "server." + name
		list = append(list, e.Handle(func(*admin.Request, testEdit) (admin.None, error) { return admin.None{}, nil }))
	}
	put := admin.Endpoint[testEdit, admin.None]{Method: "POST", Path: "/put", Role: admin.RoleAdmin, Mode: admin.Write, Action: "cert.put"}
	load := admin.Endpoint[admin.File, admin.None]{Method: "POST", Path: "/load", Role: admin.RoleAdmin, Mode: admin.Write, Action: "backup.load"}
	return append(list,
		put.Handle(func(*admin.Request, testEdit) (admin.None, error) { return admin.None{}, nil }),
		load.Handle(func(*admin.Request, admin.File) (admin.None, error) { return admin.None{}, nil }))
}

func TestUnconfirmedCallerSeesNoKey(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	table := admin.NewTable(nil, n.Service, cutOffSessions{})
	n.Record(admin.Action{Name: "keyval.set", Target: "bans", Key: "192.0.2.7"})
	for session, want := range map[string]string{"": "bans 192.0.2.7", "oidc/a/b": "bans"} {
		got, err := serve(table, admin.Caller{Name: "ann", Role: admin.RoleAdmin, Session: session}, "GET", "/audit", "")
		if err != nil || got.(List).Entries[0].Target != want {
			t.Errorf("session %q: got %+v, %v", session, got, err)
		}
	}
}

func TestRequestIDBelongsToOneRequest(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	table := admin.NewTable(nil, n.Service, cutOffSessions{})
	for _, c := range []struct {
		id, target, body string
		want             admin.ErrorCode
	}{
		{"1", "/add/a", `{"key":"1"}`, ""},
		{"1", "/set/a", `{"key":"1"}`, admin.Conflict},
		{"1", "/add/b", `{"key":"1"}`, admin.Conflict},
		{"1", "/add/a", `{"key":"2"}`, admin.Conflict},
		{"1", "/add/a?reason=again", `{ "key": "1" }`, ""},
		{"2", "/put", `{"key":"1"}`, ""},
		{"2", "/put", `{"key":"2"}`, admin.Conflict},
		{"2", "/put", `{"key":"1"}`, ""},
		{"3", "/load", "one", ""},
		{"3", "/load", "two", admin.Conflict},
		{"3", "/load", "one", ""},
	} {
		r := &admin.Request{Request: httptest.NewRequest("POST", c.target, strings.NewReader(c.body)), ResponseHeader: http.Header{}}
		r.Caller = admin.Caller{Name: "ann", Role: admin.RoleAdmin}
		r.Header.Set(admin.HeaderRequestID, strings.Repeat(c.id, 32))
		if _, err := table.Serve(r, admin.SplitPath(r.URL.Path)); admin.CodeOf(err) != c.want {
			t.Errorf("%s %s: got %v", c.target, c.body, err)
		}
	}
	if failed, _ := n.find(&Filter{Outcome: admin.Failed, Limit: 10}, admin.RoleAdmin); len(failed) != 5 {
		t.Errorf("failed entries: %+v", failed)
	}
}

func TestEntryNamesTheAuthentication(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	id := admin.NewRequestID()
	for _, method := range []string{"token", "basic"} {
		n.Record(admin.Action{Caller: admin.Caller{Name: "ann", Authentication: method}, Name: "server.add", RequestID: id})
	}
	if got, _ := n.find(&Filter{Limit: 10}, admin.RoleViewer); len(got) != 2 || got[0].Authentication != "basic" || got[1].Authentication != "token" {
		t.Errorf("entries: %+v", got)
	}
}

func TestRenewalsDisplaceNoEntryOfAPerson(t *testing.T) {
	n := newTestCluster(t, 1, false).nodes[0]
	n.Record(admin.Action{Caller: admin.Caller{Name: "ann"}, Name: "certificate.revoke"})
	for range MaxEntriesPerGroup {
		n.Record(admin.Action{Caller: admin.AutomaticCaller(), Name: "certificate.issue"})
	}
	if got, _ := n.find(&Filter{Person: "ann", Limit: 1}, admin.RoleViewer); len(got) != 1 {
		t.Error("the entry is gone")
	}
}
