package failover

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/bgp"
)

// BGPSessionsEndpoint lists the BGP sessions of all nodes.
var BGPSessionsEndpoint = admin.Endpoint[admin.None, BGPSessionList]{
	Method:  "GET",
	Path:    "/bgp/sessions",
	Role:    admin.RoleViewer,
	Right:   admin.RightRead,
	Summary: "List the BGP sessions of all nodes",
}

// BGPSessionList lists the BGP sessions of all nodes.
type BGPSessionList struct {
	admin.Coverage
	Sessions []NodeBGPSession `json:"sessions"`
}

// NodeBGPSession is a BGP session with the name of its node.
type NodeBGPSession struct {
	Node string `json:"node"`
	bgp.SessionStatus
}

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route {
	return []admin.Route{BGPSessionsEndpoint.Handle(s.handleBGPSessions)}
}

func (s *Service) handleBGPSessions(r *admin.Request, _ admin.None) (BGPSessionList, error) {
	byNode, coverage := s.bgpQuery.All(r.Context(), s.env.ServingNodes(), admin.None{})
	list := BGPSessionList{Coverage: coverage, Sessions: []NodeBGPSession{}}
	for i, sessions := range byNode {
		for _, session := range sessions {
			list.Sessions = append(list.Sessions, NodeBGPSession{Node: coverage.Nodes[i], SessionStatus: session})
		}
	}
	return list, nil
}
