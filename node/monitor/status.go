package monitor

import (
	"slices"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/internal/buildinfo"
)

// Status returns the status of this node and its cluster.
func (svc *Service) Status() Status {
	out := svc.LocalStatus()
	out.Certificates, out.PendingCertificates = splitServedAndPending(svc.opts.Certs.ConfiguredCertificates())
	out.DNSProblems = svc.pools.DNSProblems()
	out.Upstreams = new(svc.opts.Servers.Counts())
	out.Checks = svc.healthCheckSummary()
	out.KeyRings = svc.opts.Members.KeyRings()
	out.Traffic = svc.trafficStatus()
	if c := out.Cluster; c != nil {
		c.Gossip = svc.gossipErrorCounts()
		c.Sessions = svc.stickySessionStats()
		c.OutOfSync = svc.probeAllNodes()
	}
	return out
}

// probeAllNodes returns "NAME: PROBLEM" for each other node that is out of sync.
func (svc *Service) probeAllNodes() (outOfSync []string) {
	c := svc.cluster
	for id, problem := range c.AllNodeProblems() {
		outOfSync = append(outOfSync, c.NodeName(id)+": "+problem)
	}
	slices.Sort(outOfSync)
	return outOfSync
}

// LocalStatus is Status without the counters and the parts of other features, and without querying other nodes.
func (svc *Service) LocalStatus() Status {
	conf := svc.cluster.Config()
	s := svc.cluster.State()
	raftStatus := svc.cluster.Raft().Status()
	out := Status{
		ID: string(svc.cluster.SelfID()), Version: svc.env.Version, DataDir: svc.env.DataDir(), Applied: raftStatus.Applied,
		RaftStopped: raftStatus.StopReason, PortsClosed: svc.syncer.PortsClosedReason(), Draining: svc.balancer.Readiness() == lb.Draining,
	}
	out.NotReadyReason = svc.opts.Failover.Readiness().Decision().Reason
	out.Build = buildinfo.ID()
	out.BGP = svc.opts.Failover.BGP()
	if conf == nil {
		return out
	}
	out.Node = conf.Node
	out.Witness = conf.Witness
	out.Cluster = &ClusterStatus{
		Name: conf.Name, ID: raftStatus.Cluster.ID, Epoch: raftStatus.Cluster.Epoch, Role: string(raftStatus.Role), WaitingFor: raftStatus.WaitingFor,
		Quorum: raftStatus.HasQuorum() && raftStatus.Leader != "", Voters: len(raftStatus.Voters), NonVoters: len(raftStatus.NonVoters),
		Unreachable: admin.NodeNames(raftStatus.Unreachable, svc.cluster.NodeName),
		Outdated:    admin.NodeNames(s.OutdatedNodes(), svc.cluster.NodeName),
	}
	out.Cluster.RecoveryAdvice = svc.cluster.PairRecoveryAdvice()
	if raftStatus.StopReason == "" {
		out.Cluster.FailureTolerance = new(svc.cluster.FailureTolerance())
	}
	for id, diff := range svc.syncer.ConfigDiffs() {
		out.Cluster.ConfigDiffs = append(out.Cluster.ConfigDiffs, svc.cluster.NodeName(id)+": "+diff)
	}
	slices.Sort(out.Cluster.ConfigDiffs)
	out.Cluster.VirtualIPs = svc.opts.Failover.VirtualIPs()
	if raftStatus.Leader != "" {
		out.Cluster.Leader = &admin.NodeName{ID: string(raftStatus.Leader), Name: svc.cluster.NodeName(string(raftStatus.Leader))}
	}
	return out
}

// splitServedAndPending separates the certificates that are served from the pending ones.
func splitServedAndPending(list []certs.Info) (served, pending []certs.Info) {
	for _, c := range list {
		if c.Pending {
			pending = append(pending, c)
		} else {
			served = append(served, c)
		}
	}
	return served, pending
}

// healthCheckSummary summarizes the health checks of all upstreams, or returns nil if there are none.
func (svc *Service) healthCheckSummary() *HealthCheckSummary {
	var sum HealthCheckSummary
	for _, u := range svc.balancer.UpstreamConfigs() {
		for _, p := range svc.balancer.HealthCheckStatus(u.Key()) {
			sum.Peers++
			if p.IsProber {
				sum.ProbedHere++
			}
			if p.Health == upstream.HealthUnhealthy {
				sum.Unhealthy++
			}
			sum.Probes += p.Counts.Checks
			sum.Fails += p.Counts.Fails
		}
	}
	if sum.Peers == 0 {
		return nil
	}
	return &sum
}

// stickySessionStats returns statistics on learned sessions, or nil if none are shared.
func (svc *Service) stickySessionStats() *StickySessionStats {
	sessions := svc.balancer.SessionSyncStats()
	if !sessions.HasSyncedZone {
		return nil
	}
	stats := svc.cluster.GossipStats()
	return &StickySessionStats{
		Stored: sessions.Sessions, Capacity: sessions.Capacity, Evicted: sessions.Evicted,
		UpdatesSent: stats.SessionsSent, UpdatesPending: stats.SessionsQueued, UpdatesDropped: stats.SessionsDropped + sessions.DroppedUpdates,
		Lookups: sessions.RemoteLookups, LookupHits: sessions.RemoteLookupHits, LookupsSkipped: sessions.SkippedRemoteLookups,
	}
}

func (svc *Service) gossipErrorCounts() GossipErrorCounts {
	s := svc.cluster.GossipStats()
	return GossipErrorCounts{
		Unauthenticated: s.Unauthenticated,
		KeyPending:      s.UnknownKeyInGrace,
		Disallowed:      s.DisallowedAddr + svc.cluster.Link().BlockedConnCount(),
		Malformed:       s.MalformedMessages,
		Oversized:       s.OversizedStreams,
		UnknownSender:   s.UnknownSender,
		Replayed:        s.ReplayedRecords,
		Dropped:         s.DroppedPackets,
		OverCapacity:    s.DroppedRecords,
		TCPOnly:         s.TCPOnlyPings,
	}
}

// trafficStatus returns the client connection and request counters.
func (svc *Service) trafficStatus() TrafficStatus {
	if !svc.balancer.HasConfig() {
		return TrafficStatus{}
	}
	a := svc.balancer.ProcessStats()
	return TrafficStatus{Accepted: a.AcceptedConns, Active: a.OpenConns, Idle: a.IdleConns, Requests: a.Requests, InFlight: a.RequestsInFlight}
}
