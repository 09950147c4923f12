package cluster

import (
	"context"
	"encoding/json"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/transport"
)

// RPCNodeNames is the RPC that returns the names of the members as a JSON array. "weir cluster join" calls it before
// the joining node exists.
const RPCNodeNames = "node-names"

func (c *Cluster) handleNodeNames(context.Context, transport.RemoteNode, []byte) ([]byte, error) {
	names := []string{c.Config().Node}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed && id != c.SelfID() {
			names = append(names, n.Name)
		}
	})
	return json.Marshal(names)
}
