package members

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/transport"
)

// Member is a node of the cluster in the list of nodes.
type Member struct {
	admin.Node
	State string `json:"state"` // see admin.Node.State

	// Info and ConfigDiff are set only on request.
	Info       NodeInfo `json:"info,omitzero"`         // zero if the node did not respond
	ConfigDiff string   `json:"config_diff,omitempty"` // how the node's configuration differs from the reporting node's
}

// WithoutReplaced deletes the replaced nodes from list, and returns the rest.
func WithoutReplaced(list []Member) []Member {
	return slices.DeleteFunc(list, func(m Member) bool { return m.Replaced })
}

// NodeInfo holds the details that only the node itself knows.
type NodeInfo struct {
	Version   string `json:"version"`
	Build     string `json:"build,omitempty"` // the release tag or commit
	Term      uint64 `json:"term"`
	LastIndex uint64 `json:"last_index" wire:"index"`      // index of the last entry in the node's Raft log
	Applied   uint64 `json:"applied_index" wire:"applied"` // Raft log index of the last change that the node has applied
	UptimeMS  int64  `json:"uptime_ms"`
	// ConfigHash is equal on nodes that have the same load balancing configuration.
	ConfigHash   string    `json:"config_hash" wire:"configuration"`
	ConfigLoaded time.Time `json:"config_loaded,omitzero" wire:"configuration_since"`
	// ConfigPending is set unless the node is known to run the version of the shared configuration that the cluster has agreed on.
	ConfigPending bool `json:"config_pending,omitempty"`
}

// LocalInfo returns this node's version, Raft position and uptime.
func (svc *Service) LocalInfo() NodeInfo {
	raftStatus := svc.cluster.Raft().Status()
	info := NodeInfo{
		Version:   svc.env.Version,
		Build:     buildinfo.ID(),
		Term:      raftStatus.Term,
		LastIndex: raftStatus.LastIndex,
		Applied:   raftStatus.Applied,
		UptimeMS:  time.Since(svc.env.Started).Milliseconds(),
	}
	if svc.cluster.Config() != nil {
		info.ConfigHash = svc.syncer.ConfigHash()
		info.ConfigPending = !svc.cluster.RunsCommittedConfig()
	}
	if svc.balancer.HasConfig() {
		info.ConfigLoaded = svc.balancer.ProcessStats().ConfigLoadedAt.UTC().Truncate(time.Millisecond)
	}
	return info
}

// handleInfoRPC serves admin.RPCNodeInfo. The ConfigHash is in the form that the caller's version can compare.
func (svc *Service) handleInfoRPC(ctx context.Context, _ string) (any, error) {
	info := svc.LocalInfo()
	info.ConfigHash = svc.syncer.ConfigHash()
	return info, nil
}

func (svc *Service) queryInfo(ctx context.Context, n admin.Node) (NodeInfo, error) {
	if n.Self {
		return svc.LocalInfo(), nil
	}
	var info NodeInfo
	if err := svc.env.CallNode(ctx, n, admin.RPCNodeInfo, nil, &info); err != nil {
		return NodeInfo{}, err
	}
	info.ConfigHash = svc.syncer.ComparableConfigHash(n.ID, info.ConfigHash)
	return info, nil
}

// knownMembers returns the nodes without contacting them.
func (svc *Service) knownMembers() (list []Member) {
	for _, n := range svc.env.AllNodes() {
		list = append(list, Member{Node: n, State: n.State()})
	}
	return list
}

// queryMembers returns the nodes, each with the details that it reports about itself.
func (svc *Service) queryMembers(ctx context.Context) []Member {
	list := svc.knownMembers()
	responses := transport.QueryAllWithin(ctx, transport.RPCTimeout, list, func(ctx context.Context, m Member) (NodeInfo, error) {
		if !m.Alive {
			return NodeInfo{}, nil
		}
		return svc.queryInfo(ctx, m.Node)
	})
	diffs := svc.syncer.ConfigDiffs()
	for i, response := range responses {
		m := &list[i]
		m.Info = response.Value
		m.ConfigDiff = diffs[m.ID]
		if m.Self {
			m.Since = svc.env.Started
		}
		if errors.Is(response.Err, syscall.ECONNREFUSED) { // gossip marks the node as dead only seconds later
			m.Alive = false
			m.Since = time.Now()
			m.State = m.Node.State()
		}
	}
	return list
}

// ConfigComparison compares a node's configuration with that of the queried node.
type ConfigComparison struct {
	Node  string    `json:"node"`
	Hash  string    `json:"config_hash"`
	Same  bool      `json:"same"`
	Since time.Time `json:"config_loaded,omitzero"`
	Diffs []string  `json:"config_diffs"`
}

// compareConfigs returns a comparison for each element of list, which is from queryMembers.
func compareConfigs(list []Member) []ConfigComparison {
	comparisons := make([]ConfigComparison, len(list))
	isWitnessSelf := func(m Member) bool { return m.Self && m.Witness }
	for i, m := range list {
		c := ConfigComparison{Node: m.DisplayName(), Hash: m.Info.ConfigHash, Since: m.Info.ConfigLoaded, Diffs: []string{}}
		c.Same = slices.ContainsFunc(list, func(own Member) bool { return own.Self && own.Info.ConfigHash == c.Hash })
		c.Same = c.Same || m.Witness || slices.ContainsFunc(list, isWitnessSelf) // a witness has no configuration that could differ
		if m.ConfigDiff != "" {
			c.Diffs = append(c.Diffs, m.ConfigDiff)
		}
		comparisons[i] = c
	}
	return comparisons
}

// NewUpdatePoller implements admin.UpdateSource.
func (svc *Service) NewUpdatePoller() func(context.Context) []admin.Update {
	var last []Member
	return func(ctx context.Context) []admin.Update {
		before := last
		last = svc.queryMembers(ctx)
		return updatesBetween(before, last)
	}
}

func updatesBetween(before, now []Member) (updates []admin.Update) {
	comparisons := compareConfigs(now)
	for i, m := range now {
		var old Member
		if at := slices.IndexFunc(before, func(o Member) bool { return o.ID == m.ID }); at >= 0 {
			old = before[at]
		}
		isUpgraded := m.Info.Version != old.Info.Version || m.Info.Build != old.Info.Build
		if m.State != old.State || m.Role != old.Role || isUpgraded {
			updates = append(updates, admin.Update{Name: "node", Data: m})
		}
		if m.Role == admin.RoleLeader && old.Role != admin.RoleLeader {
			updates = append(updates, admin.Update{Name: "leader", Data: m})
		}
		if m.Info.ConfigHash != old.Info.ConfigHash || m.ConfigDiff != old.ConfigDiff {
			updates = append(updates, admin.Update{Name: "config", Data: comparisons[i]})
		}
	}
	return updates
}
