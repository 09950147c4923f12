package failover

import (
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

// View is a snapshot of what a clustered node knows about failover.
type View struct {
	Decision readiness.Decision
	// FailingCheck is a local check that fails, with the cause. IsOutranked means that the node is about to give up its traffic.
	FailingCheck string
	IsOutranked  bool

	Self        vip.Node
	Others      []vip.Node // as from Nodes
	HasMajority bool
}

// View returns the present state. This node must have a cluster block.
func (s *Service) View() View {
	v := View{
		Decision:     s.readiness.Decision(),
		FailingCheck: s.readiness.Facts().LocalCheck.Failure,
		IsOutranked:  !s.readiness.History().OutrankedSince.IsZero(),
	}
	nodes := s.clusterView()
	v.Self, v.Others = splitSelf(nodes.Nodes)
	v.HasMajority = nodes.Connectivity != vip.InMinority && nodes.Connectivity != vip.Isolated
	return v
}

// Nodes returns this node and the others, alive or not, sorted by ID. It leaves out witnesses. This node must have a cluster block.
func (s *Service) Nodes() (self vip.Node, others []vip.Node) { return splitSelf(s.clusterView().Nodes) }

// splitSelf splits the nodes of clusterView.
func splitSelf(nodes []vip.Node) (self vip.Node, others []vip.Node) {
	last := len(nodes) - 1
	return nodes[last], nodes[:last]
}

// clusterView returns the current gossip view of the cluster for virtual IP assignment. This node is the last.
func (s *Service) clusterView() vip.ClusterView {
	self := string(s.cluster.SelfID())
	isAlone := true
	var v vip.ClusterView
	for _, m := range s.cluster.Members() {
		if m.ID == self {
			continue
		}
		isAlone = isAlone && !m.Alive
		if m.Witness { // it counts only for the majority
			continue
		}
		m.Restarting = m.Restarting || (!m.Alive && s.cluster.Departure(state.NodeID(m.ID)).Stopped)
		v.Nodes = append(v.Nodes, vipNode(m.ID, &m.NodeMeta, m.Alive))
	}
	v.Nodes = append(v.Nodes, vipNode(self, new(s.cluster.SelfGossipMeta()), !s.cluster.HasLeftGossip()))
	s.setConnectivity(&v, isAlone)
	return v
}

func vipNode(id string, m *gossip.NodeMeta, alive bool) vip.Node {
	n := vip.Node{ID: id, Name: m.Name, Alive: alive, Unreachable: !alive && !m.Restarting, Claims: vip.DecodeClaims(m.Addresses)}
	switch {
	case !alive && m.Restarting:
		n.NotReadyReason = "has stopped"
	case !alive:
		n.NotReadyReason = "is unreachable"
	case m.Draining:
		n.NotReadyReason = "is draining"
	case m.Refused:
		n.NotReadyReason = "is rejected by the cluster"
	case m.Restarting:
		n.NotReadyReason = "is shutting down"
	case !m.Ready && capability.Faults(m.Faults).Reason() != "":
		n.NotReadyReason = capability.Faults(m.Faults).Reason()
	case !m.Ready && m.Impairments != 0:
		n.NotReadyReason = (capability.All &^ capability.Set(m.Impairments)).Lacks(capability.All)
	case !m.Ready:
		n.NotReadyReason = "is not ready"
	default:
		n.Ready = true
	}
	return n
}

// setConnectivity records in v whether this node reaches a majority of the voters. isAlone means that it sees no other node.
func (s *Service) setConnectivity(v *vip.ClusterView, isAlone bool) {
	majority := s.cluster.Majority()
	v.Unformed = majority.ClusterSize == 0
	v.IsIsolated = !isAlone && s.cluster.Gossip().Isolated()
	v.IsOnlyVoter = majority.IsOnlyVoter
	switch {
	case !v.Unformed && !majority.IsReached:
		v.Connectivity = vip.InMinority
	case v.IsIsolated:
		v.Connectivity = vip.Isolated
	case !isAlone || majority.ClusterSize <= 1:
		v.Connectivity = vip.InMajority
	default:
		v.Connectivity = vip.LastRemainingNode
		if _, running := s.cluster.NumActiveMembers(); running > 1 { // its own vote does not show that its network works
			v.Connectivity = vip.InMinority
		}
	}
}
