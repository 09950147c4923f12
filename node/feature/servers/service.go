// Package servers shows the servers of upstreams and changes them at runtime.
//
//	routes.go     the operations; model.go has their documents
//	edit.go       adds, edits and removes servers; editor.go and editor_state.go build the Raft commands
//	etag.go       entity tags and conditional writes
//	history.go    recent changes and undo; historylines.go reconstructs the servers before and after a change
//	override.go   runtime changes compared with the configuration file, and reset
//	status.go     the upstreams as this node sees them
//	states.go     the states of the servers on all nodes; search.go adds counters and pages
//	problems.go   health problems; events.go has the events and the server-sent updates
package servers

import (
	"net/url"

	"github.com/weir-lb/weir/node/admin"
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env           *admin.Env
	etags         etagCache
	viewQuery     *admin.Query[admin.None, PeerHealthView]
	countersQuery *admin.Query[url.Values, nodeServerCounters]
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env) *Service {
	svc := &Service{env: env}
	svc.viewQuery = admin.NewQuery(env, "views", svc.localPeerHealthView)
	svc.countersQuery = admin.NewPathQuery(env, "servers", svc.localServerCounters)
	return svc
}
