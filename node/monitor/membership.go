package monitor

import (
	"slices"

	"github.com/weir-lb/weir/node/admin"
)

// replacedNodeNotices returns a notice for each replaced node. It deletes the warnings about them from reports, which nodes of older
// versions still send.
func replacedNodeNotices(nodes []admin.Node, reports []healthReport) (list []admin.Problem) {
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
		for i := range reports {
			reports[i].Findings = slices.DeleteFunc(slices.Clone(reports[i].Findings), func(f nodeProblem) bool {
				return f.Kind == KindNodeUnreachable && f.Object == name
			})
		}
	}
	return list
}

func (o *nodeHealthSnapshot) checkLocalities() {
	for _, name := range o.criticalLocalities {
		o.addFinding(kindLocalityQuorum, name, "the quorum depends on locality "+name, "the working voters elsewhere are no majority")
	}
}
