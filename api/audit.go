package api

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/admin"
)

// audit records a request to the NGINX Plus API.
func (c *apiCall) audit(path []string, err error) {
	switch {
	case c.admin == nil:
	case isRead(c.r) && err != nil:
		c.admin.Table.AuditRefusedRead(c.request, "/"+strings.Join(path, "/"), cmp.Or(c.request.Caller.Rejection, err))
	case isRead(c.r) || len(path) < 2:
	case path[0] != adminAPIName:
		c.auditPlusWrite(path[1:], err)
	}
}

// auditPlusWrite completes c.action, which the handler may have begun, and records it. path follows the version.
func (c *apiCall) auditPlusWrite(path []string, err error) {
	a := c.action
	name, target := plusAction(c.r.Method, path, c.auditedServer)
	if name == "" {
		return
	}
	a.Caller = c.request.Caller
	a.Name = cmp.Or(a.Name, name)
	a.Role = admin.RoleOperator
	a.Target = target
	a.Reason = c.r.URL.Query().Get("reason")
	if err != nil {
		a.Err = cmp.Or(c.request.Permit(admin.PlusAPIAccess(c.r.Method, path)), err) // a refusal, whatever else is wrong
	}
	c.admin.Env.Audit(a)
}

// plusAction returns the name and the target of a write in the audit log, or no name if there is no such operation. server is the
// address of the server that the request is about, if it is known.
func plusAction(method string, path []string, server string) (name, target string) {
	isKeyvalZone := len(path) == 3 && path[1] == "keyvals"
	isServer := len(path) >= 4 && path[1] == "upstreams" && path[3] == "servers"
	switch {
	case isKeyvalZone:
		names := map[string]string{http.MethodPost: "keyval.set", http.MethodPatch: "keyval.set", http.MethodDelete: "keyval.clear"}
		return names[method], path[2]
	case isServer:
		upstream := config.UpstreamKeyOf(config.InHTTP, path[2])
		if path[0] == "stream" {
			upstream = config.UpstreamKeyOf(config.InStream, path[2])
		}
		names := map[string]string{http.MethodPost: "server.add", http.MethodPatch: "server.set", http.MethodDelete: "server.remove"}
		return names[method], strings.TrimSpace(string(upstream) + " " + cmp.Or(server, strings.Join(path[4:], "/")))
	case method == http.MethodDelete:
		return "stats.reset", strings.Join(path, "/")
	}
	return "", ""
}

// describeKeyvalChange names the keys of a change, but not their values, for the audit log.
func (c *apiCall) describeKeyvalChange(change *keyval.Change) {
	var keys []string
	for _, e := range change.Entries {
		keys = append(keys, e.Key)
	}
	slices.Sort(keys)
	c.action.Key = strings.Join(keys, " ")
	if len(keys) > 1 {
		c.action.Details = fmt.Sprint(len(keys), " keys")
	}
	if change.Op == keyval.OpDelete {
		c.action.Name = "keyval.delete"
	}
}
