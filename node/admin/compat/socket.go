package compat

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/backup"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/keyvals"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/purge"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// SocketVersion is the first path segment of version 1 of the control socket's protocol.
const SocketVersion = "v1"

// headerRequestID is admin.HeaderRequestID in version 1.
const headerRequestID = "X-Request-Id"

// socketRoute is a route of the control socket's version 1.
type socketRoute struct {
	path         string     // its parameters have their version 2 names
	spec         admin.Spec // the operation of version 2, which has the same method
	implied      string     // a parameter that is always true
	ignoresQuery bool
}

// socketRoutes lists the routes. If an operation has two, the one with more parameters comes first.
var socketRoutes = []socketRoute{
	{path: "/status", spec: monitor.StatusEndpoint.Spec()},
	{path: "/health", spec: monitor.HealthEndpoint.Spec()},
	{path: "/configuration", spec: lifecycle.ConfigEndpoint.Spec(), ignoresQuery: true},
	{path: "/explain", spec: lifecycle.ExplainEndpoint.Spec(), ignoresQuery: true},
	{path: "/activity", spec: monitor.ActivityEndpoint.Spec()},
	{path: "/traces", spec: monitor.TracesEndpoint.Spec()},
	{path: "/members", spec: members.ListEndpoint.Spec()},
	{path: "/members/{node}", spec: members.RemoveEndpoint.Spec()},
	{path: "/members/{node}/process", spec: lifecycle.NodeProcessEndpoint.Spec()},
	{path: "/members/{node}/upgrade", spec: lifecycle.UpgradeNodeEndpoint.Spec()},
	{path: "/upstreams", spec: servers.ListEndpoint.Spec()},
	{path: "/upstreams/{upstream}", spec: servers.GetEndpoint.Spec()},
	{path: "/upstreams/{upstream}/servers/{server}/reset", spec: servers.ResetEndpoint.Spec()},
	{path: "/upstreams/{upstream}/reset", spec: servers.ResetEndpoint.Spec()},
	{path: "/upstreams/{upstream}/servers", spec: servers.AddEndpoint.Spec()},
	{path: "/upstreams/{upstream}/servers/{server}", spec: servers.EditEndpoint.Spec()},
	{path: "/upstreams/{upstream}/servers/{server}", spec: servers.RemoveEndpoint.Spec()},
	{path: "/overrides", spec: servers.OverridesEndpoint.Spec()},
	{path: "/changes", spec: servers.ChangesEndpoint.Spec()},
	{path: "/changes/{index}/undo", spec: servers.UndoEndpoint.Spec()},
	{path: "/requests/{request_id}", spec: admin.WriteResultEndpoint.Spec()},
	{path: "/keyvals", spec: keyvals.EntriesEndpoint.Spec()},
	{path: "/keyvals/{zone}", spec: keyvals.EditEndpoint.Spec()},
	{path: "/keyval-changes", spec: keyvals.ChangesEndpoint.Spec()},
	{path: "/keyval-changes/{index}/undo", spec: keyvals.UndoEndpoint.Spec()},
	{path: "/cache/purge", spec: purge.PurgeEndpoint.Spec()},
	{path: "/certificates", spec: certs.ListEndpoint.Spec(), implied: "local"},
	{path: "/certificates/{name}", spec: certs.AddEndpoint.Spec()},
	{path: "/certificates/{name}", spec: certs.RemoveEndpoint.Spec()},
	{path: "/certificates/{name}/renew", spec: certs.RenewEndpoint.Spec()},
	{path: "/releases", spec: release.ListEndpoint.Spec()},
	{path: "/releases", spec: release.StartEndpoint.Spec()},
	{path: "/releases/{upstream}/{action}", spec: release.ActionEndpoint.Spec()},
	{path: "/backup", spec: backup.SaveEndpoint.Spec()},
	{path: "/restore", spec: backup.RestoreEndpoint.Spec()},
	{path: "/cluster/transfer", spec: members.TransferEndpoint.Spec()},
	{path: "/cluster/leave", spec: members.LeaveEndpoint.Spec()},
	{path: "/cluster/recover", spec: members.RecoverEndpoint.Spec()},
	{path: "/cluster/keys/rotate", spec: members.RotateKeysEndpoint.Spec()},
	{path: "/process/reload", spec: lifecycle.ReloadEndpoint.Spec()},
	{path: "/process/reopen", spec: lifecycle.ReopenEndpoint.Spec()},
	{path: "/process/drain", spec: lifecycle.DrainEndpoint.Spec()},
	{path: "/process/up", spec: lifecycle.UndrainEndpoint.Spec()},
	{path: "/process/upgrade", spec: lifecycle.UpgradeEndpoint.Spec()},
	{path: "/process/dismiss", spec: lifecycle.StopOldProcessEndpoint.Spec()},
	{path: "/config", spec: rollout.StatusEndpoint.Spec()},
	{path: "/config/versions/{version}", spec: rollout.ShowEndpoint.Spec()},
	{path: "/config/versions/{version}/diff/{from}", spec: rollout.DiffEndpoint.Spec()},
	{path: "/config/rollouts/{id}/after/{after}", spec: rollout.AwaitEndpoint.Spec(), ignoresQuery: true},
	{path: "/config/versions", spec: rollout.ApplyEndpoint.Spec()},
	{path: "/config/diff", spec: rollout.DiffFilesEndpoint.Spec()},
	{path: "/config/rollback", spec: rollout.RollbackEndpoint.Spec()},
}

// ServeSocket is admin.Table.Serve for version 1 of the control socket.
func ServeSocket(table *admin.Table, r *admin.Request, path []string) (any, error) {
	r.Names = Names
	response, err := serveSocket(table, r, path)
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return nil, oldError(e)
	}
	return response, err
}

func serveSocket(table *admin.Table, r *admin.Request, path []string) (any, error) {
	specs := make([]admin.Spec, len(socketRoutes))
	for i, route := range socketRoutes {
		specs[i] = admin.Spec{Method: route.spec.Method, Path: route.path}
	}
	i, params, err := admin.Find(specs, r, path)
	if admin.CodeOf(err) == admin.NotFound {
		return nil, admin.Errorf(admin.NotFound, "the control socket has no endpoint %q", r.URL.Path)
	}
	if err != nil {
		return nil, err
	}
	route := socketRoutes[i]
	if err := route.addQuery(params, r.URL.RawQuery); err != nil {
		return nil, err
	}
	r.Header.Set(admin.HeaderRequestID, r.Header.Get(headerRequestID))
	response, err := table.Call(route.spec, r, params)
	// Only the writes that respond with a plain result report it in headers too.
	if route.spec.Response != reflect.TypeFor[admin.Result]() {
		r.ResponseHeader.Del(admin.HeaderCommitIndex)
	} else if admin.CheckRequestID(r.Write.RequestID) == nil {
		r.ResponseHeader.Set(headerRequestID, r.Write.RequestID)
	}
	if list, ok := response.(certs.List); ok {
		response = list.Certificates
	}
	return response, err
}

// addQuery adds the parameters of a version 1 query string to params, under their version 2 names.
func (route *socketRoute) addQuery(params admin.Params, query string) error {
	if route.ignoresQuery {
		return nil
	}
	names := slices.DeleteFunc(slices.Clone(route.spec.QueryParams()), func(name string) bool { return params[name] != "" })
	names = slices.DeleteFunc(names, func(name string) bool { return name == "reason" })
	if route.spec.Mode == admin.Write {
		names = append(names, "why")
	}
	if err := params.AddQuery(query, names); err != nil {
		return err
	}
	params["reason"] = params["why"]
	if text, given := params["force"]; given {
		force, err := strconv.ParseBool(text)
		if err != nil {
			return admin.Errorf(admin.BadRequest, `unknown query parameter "force"`)
		}
		params["force"] = strconv.FormatBool(force)
	}
	if route.implied != "" {
		params[route.implied] = "true"
	}
	if route.path == "/traces" {
		params[monitor.TraceDefaultParam] = monitor.TraceDefaultV1
	}
	return nil
}

// SocketClient translates the requests of a client for a weir that serves only version 1.
type SocketClient struct{}

// Target returns the path and query string of an operation, or an admin.NotFound error if version 1 lacks it.
func (SocketClient) Target(spec admin.Spec, params admin.Params) (string, error) {
	for _, route := range socketRoutes {
		if route.spec.String() != spec.String() || !route.accepts(params) {
			continue
		}
		old := maps.Clone(params)
		if spec.Mode == admin.Write { // the others have no reason in version 1
			old["why"] = old["reason"]
		}
		delete(old, "reason")
		delete(old, route.implied)
		return "/" + SocketVersion + old.Target(route.path), nil
	}
	return "", admin.Errorf(admin.NotFound, "the running weir is too old for this command; upgrade it first")
}

// accepts reports whether the route can carry these parameters of its operation.
func (route *socketRoute) accepts(params admin.Params) bool {
	for _, name := range route.spec.Query {
		if params[name] == "" && strings.Contains(route.path, "{"+name+"}") {
			return false
		}
	}
	return route.implied == "" || params[route.implied] == "true"
}

// RequestIDHeader returns the name of the header that holds the request ID of a write.
func (SocketClient) RequestIDHeader() string { return headerRequestID }

// Marshal encodes a request body.
func (SocketClient) Marshal(body any) ([]byte, error) {
	if edit, ok := body.(servers.ServerEdit); ok && edit.UntilGone { // without the field, the drain would last for good
		return nil, admin.Errorf(admin.BadRequest, `unknown field "until_gone" in version 1 of the API`)
	}
	return Names.Marshal(body)
}

// Unmarshal decodes a response body into its version 2 document.
func (SocketClient) Unmarshal(text []byte, into any) error {
	if list, ok := into.(*certs.List); ok {
		list.Coverage = admin.Coverage{Nodes: []string{}, Missing: []admin.MissingNode{}} // version 1 does not name the node
		into = &list.Certificates
	}
	if err := Names.Unmarshal(text, into); err != nil {
		return err
	}
	switch document := into.(type) {
	case *admin.ErrorBody:
		if document.Error != nil {
			document.Error.Code = currentCode(document.Error.Code)
		}
	case *[]members.Member:
		for i, m := range *document {
			(*document)[i].State = m.Node.State()
		}
	}
	return nil
}
