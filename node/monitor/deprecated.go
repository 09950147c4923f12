package monitor

import (
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/failover"
)

// The kinds of problems of virtual IPs and BGP.
//
// Deprecated: Use those of package failover.
const (
	KindVIPUnassigned   = failover.KindVIPUnassigned
	KindVIPConflict     = failover.KindVIPConflict
	KindCannotHoldVIP   = failover.KindCannotHoldVIP
	KindVIPSetupWarning = failover.KindVIPSetupWarning
	KindVIPHookFailed   = failover.KindVIPHookFailed

	KindBGPSessionDown        = failover.KindBGPSessionDown
	KindBGPAddressUnavailable = failover.KindBGPAddressUnavailable
)

// BGPSessionsEndpoint lists the BGP sessions of all nodes.
//
// Deprecated: Use failover.BGPSessionsEndpoint.
var BGPSessionsEndpoint = admin.Endpoint[admin.None, BGPSessionList](failover.BGPSessionsEndpoint)

// BGPSessionList lists the BGP sessions of all nodes.
//
// Deprecated: Use failover.BGPSessionList.
type BGPSessionList struct {
	admin.Coverage
	Sessions []NodeBGPSession `json:"sessions"`
}

// NodeBGPSession is a BGP session with the name of its node.
//
// Deprecated: Use failover.NodeBGPSession.
type NodeBGPSession failover.NodeBGPSession
