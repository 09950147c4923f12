package failover

import (
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/failover/placement"
	"github.com/weir-lb/weir/node/failover/readiness"
	"github.com/weir-lb/weir/node/failover/vip"
)

// View is a snapshot of what a clustered node knows about failover.
type View struct {
	Decision readiness.Decision
	// FailingCheck is a local check that fails, with the cause. IsOutranked means that the node is about to give up its traffic.
	FailingCheck string
	IsOutranked  bool

	Self        placement.Node
	Others      []placement.Node // as from Nodes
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
func (s *Service) Nodes() (self placement.Node, others []placement.Node) {
	return splitSelf(s.clusterView().Nodes)
}

// splitSelf splits the nodes of clusterView.
func splitSelf(nodes []placement.Node) (self placement.Node, others []placement.Node) {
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
		v.Nodes = append(v.Nodes, s.nodeOf(&m, s.cluster.MemberCapabilities(m)))
	}
	reported := s.readiness.Facts().Cluster.Self.Capabilities // asking the cluster may wait for locks, and the agent must renew its leases
	v.Nodes = append(v.Nodes, s.nodeOf(s.self(), reported))
	s.setConnectivity(&v, isAlone)
	return v
}

// nodeOf describes a member that has the given capabilities.
func (s *Service) nodeOf(m *gossip.Member, has capability.Set) placement.Node {
	if s.replica != nil { // replicas serve without being members, which takes a quorum
		has |= capability.Member
	}
	reason := notReadyReason(m)
	return placement.Node{
		ID:             m.ID,
		Name:           m.Name,
		IsSelf:         m.ID == string(s.cluster.SelfID()),
		Alive:          m.Alive,
		Unreachable:    !m.Alive && !m.Restarting,
		Ready:          reason == "",
		NotReadyReason: reason,
		IsLeaving:      m.Draining || m.Restarting,
		IsFlapping:     reason == capability.Flapping.Reason(),
		Capabilities:   has,
		Faults:         capability.Faults(m.Faults),
		Claims:         placement.DecodeClaims(m.Addresses),
		HasBGPSession:  m.HasBGPSession,
	}
}

// self returns this node as a member, with the metadata that it has published.
func (s *Service) self() *gossip.Member {
	return &gossip.Member{ID: string(s.cluster.SelfID()), Alive: !s.cluster.HasLeftGossip(), NodeMeta: s.cluster.SelfGossipMeta()}
}

// notReadyReason returns why a member takes no addresses, or "".
func notReadyReason(m *gossip.Member) string {
	switch {
	case !m.Alive && m.Restarting:
		return "has stopped"
	case !m.Alive:
		return "is unreachable"
	case m.Draining:
		return "is draining"
	case m.Refused:
		return "is rejected by the cluster"
	case m.Restarting:
		return "is shutting down"
	case !m.Ready && capability.Faults(m.Faults).Reason() != "":
		return capability.Faults(m.Faults).Reason()
	case !m.Ready && m.Impairments != 0:
		return (capability.All &^ capability.Set(m.Impairments)).Lacks(capability.All)
	case !m.Ready:
		return "is not ready"
	}
	return ""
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
