package compat

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// TestSocketDocuments pins the bodies of the control socket and of the admin RPCs. Released binaries read and write them, so
// members may be added but not renamed or removed.
func TestSocketDocuments(t *testing.T) {
	t.Parallel()
	bodies := map[string]any{
		"status":         monitor.Status{},
		"member":         members.Member{},
		"upstream":       servers.Upstream{},
		"change":         servers.ServerChangeRecord{},
		"override":       servers.Override{},
		"configuration":  lifecycle.ConfigIdentity{},
		"error":          admin.ErrorBody{},
		"process":        lifecycle.ProcessStatus{},
		"write-result":   admin.Result{},
		"reset-result":   servers.ResetResult{},
		"restore-result": backup.RestoreResult{},
		"upgrade-result": lifecycle.UpgradeResult{},
		"add-server":     servers.AddServerRequest{},
		"edit-server":    servers.ServerEdit{},
		"explain":        lifecycle.ExplainRequest{},
		"rotate":         members.RotateKeysRequest{},
		"recover":        members.RecoverRequest{},
		"dismiss":        lifecycle.StopOldProcessRequest{},
		"upgrade":        lifecycle.UpgradeOptions{},
		"upgrade-node":   lifecycle.UpgradeRequest{},
		"rpc-facts":      members.NodeInfo{},
		"rpc-views":      servers.PeerHealthView{},
		"rpc-show":       admin.APIResponse{},
	}
	var out strings.Builder
	for _, name := range slices.Sorted(maps.Keys(bodies)) {
		out.WriteString(golden.RenamedJSONShape(name, reflect.TypeOf(bodies[name]), Names))
	}
	golden.Compare(t, "testdata/socket.txt", out.String())
}

// TestSocketErrorCodes pins the spelling and HTTP status of each error code.
func TestSocketErrorCodes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		code   admin.ErrorCode
		name   string
		status int
	}{
		{admin.BadRequest, "BadRequest", 400},
		{admin.BadParameter, "BadParameter", 400},
		{admin.UpstreamHasNoZone, "UpstreamStatic", 400},
		{admin.CommandFailed, "NotDone", 400},
		{admin.UpstreamNotFound, "UpstreamNotFound", 404},
		{admin.ServerNotFound, "UpstreamServerNotFound", 404},
		{admin.ChangeNotFound, "ChangeNotFound", 404},
		{admin.NodeNotFound, "NodeNotFound", 404},
		{admin.NotFound, "NotFound", 404},
		{admin.UnsupportedVersion, "UnsupportedVersion", 404},
		{admin.MethodNotAllowed, "MethodNotAllowed", 405},
		{admin.PreconditionFailed, "Outdated", 412},
		{admin.TooLarge, "TooLarge", 413},
		{admin.Conflict, "Conflict", 409},
		{admin.NoCluster, "NoCluster", 409},
		{admin.RejectedByCluster, "NodeRefused", 409},
		{admin.NodeVersionsTooOld, "NodesOlder", 409},
		{admin.InternalError, "InternalError", 500},
		{admin.NoQuorum, "NoQuorum", 503},
		{admin.TooManyConflicts, "Contended", 503},
		{admin.OutcomeUnknown, "OutcomeUnknown", 504},
		{admin.NodeUnreachable, "NodeSilent", 504},
	} {
		e := oldError(&admin.Error{Code: c.code})
		if string(e.Code) != c.name || e.HTTPStatus() != c.status || currentCode(e.Code) != c.code {
			t.Errorf("got %s with status %d, want %s with status %d", e.Code, e.HTTPStatus(), c.name, c.status)
		}
	}
}

// TestAPIDocuments pins the responses and events of weir's own endpoints. Members may be added but not renamed or removed.
func TestAPIDocuments(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	for _, e := range apiRoutes() {
		if e.Response != reflect.TypeFor[any]() && e.Response != reflect.TypeFor[admin.Stream]() {
			name, _, _ := strings.Cut(e.Path[1:], "/")
			out.WriteString(golden.RenamedJSONShape("/"+name, e.Response, Names))
		}
	}
	out.WriteString(golden.JSONShape("error", APIErrorBody{}))
	out.WriteString(golden.RenamedJSONShape("event-server", reflect.TypeFor[servers.ServerUpdate](), Names))
	out.WriteString(golden.RenamedJSONShape("event-figures", reflect.TypeFor[monitor.LiveStats](), Names))
	golden.Compare(t, "testdata/api.txt", out.String())
}

// TestAPIErrorCodes pins the status and code that the API reports for each error of the admin service.
func TestAPIErrorCodes(t *testing.T) {
	t.Parallel()
	check := func(convert func(error) error, cases map[admin.ErrorCode]string) {
		for code, want := range cases {
			f := admin.AsError(convert(&admin.Error{Code: code}))
			if got := fmt.Sprint(f.Status, " ", f.Code); got != want {
				t.Errorf("%s: got %s, want %s", code, got, want)
			}
		}
	}
	check(PlusError, map[admin.ErrorCode]string{
		admin.Conflict: "409 EntryExists", admin.ServerNotFound: "404 UpstreamServerNotFound", admin.UpstreamNotFound: "404 UpstreamNotFound",
		admin.UpstreamHasNoZone: "400 UpstreamStatic", admin.ChangeNotFound: "404 ChangeNotFound", admin.PreconditionFailed: "412 PreconditionFailed",
		admin.BadParameter: "400 UpstreamConfFormatError", admin.NoQuorum: "503 NoQuorum", admin.OutcomeUnknown: "503 OutcomeUnknown",
		admin.NodeVersionsTooOld: "503 NodesOlder", admin.RejectedByCluster: "503 NodeRefused", admin.TooManyConflicts: "503 Contended",
	})
	check(func(err error) error { return apiError(err, forwardErrors) }, map[admin.ErrorCode]string{
		admin.NodeNotFound:       "404 NodeNotFound",
		admin.NodeVersionsTooOld: "501 NodesOlder",
		admin.NodeUnreachable:    "504 NodeSilent",
		admin.Conflict:           "504 Conflict",
	})
}

// TestNodeSpelling checks the roles and the name that the API spells differently from the control socket.
func TestNodeSpelling(t *testing.T) {
	t.Parallel()
	lb1 := admin.NodeName{ID: "1", Name: "lb1"}
	for want, node := range map[string]admin.Node{
		"lb1 leader up":        {NodeName: lb1, Role: "leader", Alive: true, Self: true},
		"lb1 learner starting": {NodeName: lb1, Role: "non-voter", Alive: true},
		"lb1 voter draining":   {NodeName: lb1, Role: "voter", Alive: true, Draining: true},
		"lb1 none unreachable": {NodeName: lb1, Role: "none"},
		"lb1 voter left":       {NodeName: lb1, Role: "voter", Stopped: true},
		"weir alone up":        {Role: "none", Alive: true, Self: true},
	} {
		o := nodeObjectOf(members.Member{Node: node})
		if got := o.Name + " " + o.Role + " " + o.State; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
