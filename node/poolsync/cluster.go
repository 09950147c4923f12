package poolsync

import (
	"slices"

	"github.com/weir-lb/weir/gossip"
)

func (s *Service) hasLeader() bool { return s.leaderID() != "" }

func (s *Service) leaderID() string {
	raft := s.cluster.Raft()
	if raft == nil {
		return ""
	}
	leader, _ := raft.Leader()
	return string(leader)
}

// aliveNodeIDs includes this node and the leader, but no other witness. A starting node can reach the leader before gossip lists any
// other node, and must not take itself for the only one that looks up names.
func (s *Service) aliveNodeIDs() []string {
	ids := append(s.cluster.OtherServingNodes(), string(s.cluster.SelfID()))
	if leader := s.leaderID(); leader != "" && !slices.Contains(ids, leader) && !s.cluster.IsWitnessNode(leader) {
		ids = append(ids, leader)
	}
	return ids
}

// putGossipRecord publishes a record, truncated to gossip's value limit.
func (s *Service) putGossipRecord(kind uint8, key uint64, value []byte) {
	if g := s.cluster.Gossip(); g != nil {
		_ = g.PutRecord(kind, key, value[:min(len(value), gossip.MaxRecordValueSize)]) // PutRecord fails only for oversized values, and this one is truncated
	}
}

func (s *Service) getGossipRecord(node string, kind uint8, key uint64) []byte {
	if g := s.cluster.Gossip(); g != nil {
		return g.GetRecord(node, kind, key)
	}
	return nil
}
