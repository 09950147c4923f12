package monitor

import (
	"github.com/weir-lb/weir/node/admin"
)

// replacedNodeNotices returns a notice for each replaced node.
func replacedNodeNotices(nodes []admin.Node) (list []admin.Problem) {
	for _, n := range nodes {
		if !n.Replaced {
			continue
		}
		name := n.String()
		cause := "it has become unreachable"
		if n.Stopped {
			cause = "the node was shut down"
		}
		p := problemKinds.New(kindNodeReplaced, name, "node "+name+" was replaced", cause)
		p.Since = n.Since
		list = append(list, p)
	}
	return list
}

func (o *nodeHealthSnapshot) checkLocalities() {
	for _, name := range o.criticalLocalities {
		o.addFinding(kindLocalityQuorum, name, "the quorum depends on locality "+name, "the working voters elsewhere are no majority")
	}
}
