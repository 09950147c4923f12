package ingresscontroller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/sustained"
	"github.com/weir-lb/weir/internal/tick"
)

// The pods of a StatefulSet run an operator's commands themselves. They never conclude from silence that a member is gone, but only from
// what Kubernetes guarantees: a name has at most one pod, and a name beyond the size gets none.
//
//	remove     the leader removes a member whose pod was scaled away, or responds with another identity
//	recover    if all pods respond and too few are voters, the one with the newest data begins a recovery epoch
//	bootstrap  if all pods respond and none has data, one starts a cluster
//
// Each step is first written to the record (record.go), and taken only if the next survey (survey.go) still calls for it. A pod whose
// volume the record does not list gives up its identity and its log before it starts (volume.go), so it cannot vote.

const (
	surveyInterval        = time.Second
	settledSurveyInterval = time.Minute
	// lostQuorumDelay lets a recovery or a bootstrap that has just begun elect its leader.
	lostQuorumDelay = 3 * time.Second
	// bootstrapValidity is how long a survey permits a bootstrap.
	bootstrapValidity = 3 * time.Second
	// membershipProblemDelay keeps the ordinary start of pods from being reported.
	membershipProblemDelay = 10 * time.Second
)

// membership keeps the members of the cluster equal to the pods.
type membership struct {
	*Replica
	surveyedAt time.Time
	record     clusterRecord // as of the last survey
	isQuitting bool

	failing, quorumLost sustained.Condition
}

func (r *Replica) runMembership(ctx context.Context) {
	m := &membership{Replica: r}
	for ok := true; ok && !m.isQuitting; ok = tick.Sleep(ctx, surveyInterval) {
		var err error
		if m.needsSurvey() {
			err = m.reconcile(ctx)
		}
		if m.failing.Update(err != nil) < membershipProblemDelay {
			err = nil
		}
		if recordError(&r.membershipErr, err) {
			r.controller.logf(errorlog.Warn, "cannot form or repair the cluster: %v", err)
		}
	}
	<-ctx.Done()
}

func (m *membership) needsSurvey() bool {
	leader, _ := m.cluster.Raft().Leader()
	if leader == "" {
		return true
	}
	m.quorumLost.Update(false)
	if m.needsRestart.Load() || time.Since(m.surveyedAt) >= settledSurveyInterval {
		return true
	}
	if leader != m.cluster.SelfID() {
		return false
	}
	members := membersByName(m.cluster.State())
	for _, id := range members {
		if member, _ := m.cluster.Member(string(id)); !member.Alive {
			return true
		}
	}
	return m.record.Founder != "" || !maps.Equal(members, m.record.Nodes)
}

// reconcile takes a survey, and the next step that follows from it.
func (m *membership) reconcile(ctx context.Context) error {
	raft := m.cluster.Raft()
	leader, _ := raft.Leader()
	isLeader := leader == m.cluster.SelfID()
	s, err := m.takeSurvey(ctx)
	if err != nil {
		if isLeader && m.OutdatedCause() != "" {
			_, _ = raft.TransferLeadership(ctx) // another replica reaches the API server; the next round tries again
		}
		return err
	}
	m.surveyedAt = time.Now()
	m.record = s.record
	self := m.status()
	isInOtherCluster := self.Copy.ClusterID != "" && s.record.ClusterID != "" && self.Copy.ClusterID != s.record.ClusterID
	switch {
	case s.size == 0: // all pods will return with their volumes
		return nil
	case self.NeedsRestart || (isInOtherCluster && s.hasRecordedCluster()):
		return m.restart(s, self)
	case isInOtherCluster && len(s.silent) > 0:
		return silentError(s)
	case isLeader:
		return m.removeGoneMembers(ctx, s)
	}
	return m.restoreQuorum(ctx, s, self)
}

func silentError(s *survey) error {
	return fmt.Errorf("no response from %s, which may have the cluster's data", strings.Join(s.silent, ", "))
}

// removeGoneMembers runs on the leader.
func (m *membership) removeGoneMembers(ctx context.Context, s *survey) error {
	raft := m.cluster.Raft()
	current, err := raft.Read(ctx) // a deposed leader must not write the record
	if err != nil || current.Cluster().ID == "" {
		return err
	}
	members := membersByName(current)
	want := clusterRecord{ClusterID: current.Cluster().ID, Nodes: s.nodes()}
	for _, name := range s.silent {
		if id, isMember := members[name]; isMember {
			want.Nodes[name] = id
		}
	}
	if !want.equal(s.record) {
		return m.opts.writeRecord(ctx, want, s.recordVersion)
	}
	for name, id := range members {
		if n, _ := current.Node(id); want.Nodes[name] == id || n.Modified > s.index {
			continue
		}
		result, err := raft.Propose(ctx, state.Command{RequestID: consensus.NewRequestID(), Actor: "weir", Change: &state.RemoveNode{ID: id}})
		if err != nil {
			return fmt.Errorf("cannot remove node %s: %w", name, err)
		}
		if result.Code != state.Accepted {
			return fmt.Errorf("cannot remove node %s: %s", name, result.Reason)
		}
		m.controller.logf(errorlog.Notice, "removed node %s from the cluster, because its pod was scaled away or has a new identity", name)
	}
	return nil
}

// restoreQuorum recovers or bootstraps the cluster if no election can succeed, and this replica is the one to do so.
func (m *membership) restoreQuorum(ctx context.Context, s *survey, self replicaStatus) error {
	log, founder := s.newestCopies()
	mayElect := s.canElect(log.Copy.Voters) || s.has(func(r replicaStatus) bool { return r.HasLeader })
	unread := slices.IndexFunc(s.replicas, func(r replicaStatus) bool { return r.Copy.IsUnread })
	lostFor := m.quorumLost.Update(!mayElect && len(s.silent) == 0 && unread < 0)
	switch {
	case mayElect:
		return nil
	case len(s.silent) > 0:
		return silentError(s)
	case unread >= 0:
		return fmt.Errorf("%s cannot open its Raft log, which may be the newest", s.replicas[unread].Name)
	case !s.has(func(r replicaStatus) bool { return r.HasSeenCluster }):
		founder = slices.MinFunc(s.replicas, func(a, b replicaStatus) int { return cmp.Compare(a.ID, b.ID) }) // as package consensus chooses
	case lostFor < lostQuorumDelay:
		return nil
	case founder.ID == "" && self.HasSeenCluster: // the last copy was lost while this replica was joining
		return m.restart(s, self)
	}
	if founder.ID != self.ID {
		return nil
	}
	want := clusterRecord{ClusterID: founder.Copy.ClusterID, Nodes: s.nodes(), Founder: self.ID}
	if !want.equal(s.record) {
		return m.opts.writeRecord(ctx, want, s.recordVersion)
	}
	m.quorumLost.Update(false)
	if want.ClusterID == "" {
		m.bootstrapExpiry.Store(new(time.Now().Add(bootstrapValidity)))
		return nil
	}
	m.controller.logf(errorlog.Warn, "too many voters were scaled away or have lost their volumes; this replica has the newest data")
	return m.cluster.Raft().Recover(want.ClusterID)
}

// restart ends the process once the others can spare it, and makes the next one start with a new identity.
func (m *membership) restart(s *survey, self replicaStatus) error {
	isAnnounced := m.needsRestart.Swap(true)
	if !isAnnounced || !s.canSpare(self) {
		return nil
	}
	if err := markIdentityRetired(m.opts.Host, m.opts.Cluster.DataDir); err != nil {
		return err
	}
	m.controller.logf(errorlog.Warn, "this replica cannot join the cluster with its present identity, and exits to get a new one")
	m.isQuitting = true
	m.quit()
	return nil
}
