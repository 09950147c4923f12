package steering

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// The operations on the connections whose packets other nodes pass on.
var (
	ConnectionsEndpoint = admin.Endpoint[admin.None, Connections]{
		Method:  "GET",
		Path:    "/process/connections",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Summary: "Show which nodes serve each shared address, and the connections that this node keeps",
	}
	KeepLimitEndpoint = admin.Endpoint[KeepLimit, admin.None]{
		Method:  "POST",
		Path:    "/process/connections/limit",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "process.keep_limit",
		Mode:    admin.Command,
		Summary: "Set how long a draining node keeps the connections of virtual IPs that have moved",
	}
)

// Connections describes a node's part in the shared addresses.
type Connections struct {
	Addresses []AddressConnections `json:"addresses,omitempty"`
	// Deadline is when a drain or a shutdown closes the kept connections of virtual IPs.
	Deadline time.Time `json:"deadline,omitzero"`
	// Stopping is set during a graceful shutdown.
	Stopping bool `json:"stopping,omitempty"`
}

// AddressConnections describes a node's part in one shared address.
type AddressConnections struct {
	Address string `json:"address"`
	// Servers names the nodes that get the new connections of an address with "distribute".
	Servers []string `json:"servers,omitempty"`
	// Keeps is set while other nodes pass on the packets of connections that this node no longer attracts.
	Keeps                bool `json:"keeps,omitempty"`
	RemainingConnections int  `json:"remaining_connections"`
	// CloseReason is why the last move from this node has closed the connections.
	CloseReason string `json:"close_reason,omitempty"`
}

// KeepLimit is the time for which a node keeps its connections from now on.
type KeepLimit struct {
	Seconds float64 `json:"seconds"`
}

// maxKeepSeconds keeps the limit within the range of a time.Duration.
const maxKeepSeconds = 9e9

// Validate checks the request.
func (l *KeepLimit) Validate() error {
	if l.Seconds < 0 || l.Seconds > maxKeepSeconds {
		return errors.New(`"seconds" is out of range`)
	}
	return nil
}
