package api

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/admin/raftwriter"
	"github.com/weir-lb/weir/node/feature/acme"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/keyvals"
	"github.com/weir-lb/weir/node/feature/logins"
	"github.com/weir-lb/weir/node/feature/release"
	"github.com/weir-lb/weir/node/feature/rollout"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
	"github.com/weir-lb/weir/node/transport"
)

// adminAPIName is the first path segment of weir's own API. On any node, it describes the whole cluster.
const adminAPIName = "weir"

// Admin is the control plane of a node: its routes, and the features that are used by name. A new feature needs no field here.
type Admin struct {
	Table    *admin.Table
	Env      *admin.Env
	Writer   *raftwriter.Writer
	Cluster  clusterAPI
	Servers  *servers.Service
	Keyvals  *keyvals.Service
	Certs    *certs.Service
	ACME     *acme.Feature
	Logins   *logins.Service
	Monitor  *monitor.Service
	Releases *release.Service
	Rollouts *rollout.Service // nil on a standalone node
}

// clusterAPI is the part of cluster.Cluster that the NGINX Plus API reports on.
type clusterAPI interface {
	Link() *transport.Link
	OtherAliveNodes() (ids []string)
}

// SetAdmin sets the control plane. Requests that need it fail until it is set.
func (s *Server) SetAdmin(a *Admin) { s.adminService.Store(a) }

// adminPath returns the path segments that follow the prefix of the current version of weir's own API, if path has that prefix.
func adminPath(path []string) (rest []string, ok bool) {
	if len(path) < 2 || path[0] != adminAPIName || path[1] != admin.Version {
		return nil, false
	}
	return path[2:], true
}

// restoreEscapedSlashes rejoins the segments of a decoded path that the client sent as one, such as stream%2Fdb. Access rules have
// applied to path, so requestURI may only change where it is split. If path was rewritten or normalized, it is returned unchanged.
func restoreEscapedSlashes(path []string, requestURI string) []string {
	escaped, _, _ := strings.Cut(requestURI, "?")
	sent := admin.SplitPath(escaped)
	start := len(sent)
	for remaining := len(path); remaining > 0 && start > 0; {
		start--
		remaining -= 1 + strings.Count(sent[start], "/")
	}
	if strings.Join(sent[start:], "/") != strings.Join(path, "/") {
		return path
	}
	return sent[start:]
}

// serveAdmin serves weir's own API.
func (s *Server) serveAdmin(w http.ResponseWriter, r *admin.Request, path []string) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	a := s.adminService.Load()
	if a == nil {
		r.Respond(w, nil, cmp.Or(r.Caller.Rejection, notReadyError()))
		return
	}
	response, err := a.Table.Serve(r, restoreEscapedSlashes(path, r.RequestURI))
	r.Respond(w, response, err)
}

func notReadyError() error {
	return admin.Errorf(admin.NotReady, "the node is still starting; retry the request")
}

// MaxBodyBytes returns the largest body that the API at base, which has write=on or roles, accepts in r. Only a client that may
// call an operation gets its larger limit.
func (s *Server) MaxBodyBytes(r *http.Request, base string) int64 {
	path, isAdminPath := adminPath(pathSegments(r.URL.Path, base))
	a := s.adminService.Load()
	if a == nil || !isAdminPath {
		return admin.MaxRequestBodyBytes
	}
	specs := a.Table.Specs()
	i, _, err := admin.Find(specs, &admin.Request{Request: r, ResponseHeader: http.Header{}}, path)
	if err != nil || specs[i].MaxBodyBytes == 0 || s.newRequest(r, http.Header{}, true).Permit(specs[i].Role, specs[i].Right) != nil {
		return admin.MaxRequestBodyBytes
	}
	return specs[i].BodyLimit()
}
