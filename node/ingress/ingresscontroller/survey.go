package ingresscontroller

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/discovery"
)

// survey is what Kubernetes and the pods have said in one round.
type survey struct {
	index         uint64 // of the replicated state before the survey, which says nothing about later joins
	record        clusterRecord
	recordVersion string

	size     int             // that the StatefulSet is to have
	replicas []replicaStatus // of the pods that have responded, sorted by name
	// silent holds the names that may have data, but have not responded: pods that exist or will, and members outside the StatefulSet.
	silent []string
}

type podObject struct {
	Metadata struct{ Name string }
	Status   struct{ PodIP string }
}

// takeSurvey reads the record before the pods. A pod that it misses therefore starts with that record or a later one.
func (r *Replica) takeSurvey(ctx context.Context) (s *survey, err error) {
	s = &survey{index: r.cluster.State().Index()}
	s.record, s.recordVersion, err = r.opts.readRecord(ctx)
	if err != nil {
		return nil, err
	}
	size, pods, err := r.opts.listPods(ctx)
	if err != nil {
		return nil, err
	}
	s.size = size
	prefix := r.opts.Cluster.StatefulSet.Name + "-"
	names := map[string]bool{}
	for ordinal := range size {
		names[fmt.Sprint(prefix, ordinal)] = true
	}
	for name := range membersByName(r.cluster.State()) {
		if !strings.HasPrefix(name, prefix) {
			names[name] = true
		}
	}
	var addrs []string
	for _, pod := range pods {
		names[pod.Metadata.Name] = true
		if ip, err := netip.ParseAddr(pod.Status.PodIP); err == nil {
			addrs = append(addrs, config.NodeTCPAddr(netip.AddrPortFrom(ip, r.cluster.Config().Listen.Port())).String())
		}
	}
	for _, status := range r.askReplicas(ctx, addrs) {
		if names[status.Name] {
			delete(names, status.Name)
			s.replicas = append(s.replicas, status)
		}
	}
	slices.SortFunc(s.replicas, func(a, b replicaStatus) int { return cmp.Compare(a.Name, b.Name) })
	s.silent = slices.Sorted(maps.Keys(names))
	return s, nil
}

// listPods returns how many pods the StatefulSet is to have, and those that it has, even if they are terminating.
func (o *Options) listPods(ctx context.Context) (size int, pods []*podObject, err error) {
	set := o.Cluster.StatefulSet
	var scale struct {
		Spec   struct{ Replicas int }
		Status struct{ Selector string }
	}
	err = o.API.Do(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+set.Namespace+"/statefulsets/"+set.Name+"/scale", nil, &scale)
	if err == nil {
		selector := url.Values{"labelSelector": {scale.Status.Selector}}
		pods, err = discovery.ListKubernetes[podObject](ctx, o.API, "/api/v1/namespaces/"+set.Namespace+"/pods", selector)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("cannot list the pods of StatefulSet %s: %w", set, err)
	}
	return scale.Spec.Replicas, pods, nil
}

func membersByName(s *state.State) map[string]state.NodeID {
	members := map[string]state.NodeID{}
	s.EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed {
			members[n.Name] = id
		}
	})
	return members
}

func (s *survey) has(match func(replicaStatus) bool) bool {
	return slices.ContainsFunc(s.replicas, match)
}

// hasRecordedCluster reports whether a pod has data of the cluster in the record.
func (s *survey) hasRecordedCluster() bool {
	return s.record.ClusterID != "" && s.has(func(r replicaStatus) bool { return r.Copy.ClusterID == s.record.ClusterID })
}

// nodes returns the IDs of the pods that have responded, by name.
func (s *survey) nodes() map[string]state.NodeID {
	nodes := map[string]state.NodeID{}
	for _, r := range s.replicas {
		nodes[r.Name] = r.ID
	}
	return nodes
}

// newestCopies returns the replica whose log is the most up to date by Raft's rule, and the one with the newest data, which may have no
// log. Each is zero if there is none.
func (s *survey) newestCopies() (log, data replicaStatus) {
	for _, r := range s.replicas {
		switch c := r.Copy; {
		case s.hasRecordedCluster() && c.ClusterID != s.record.ClusterID:
		case c.Term > 0:
			if cmp.Or(cmp.Compare(c.Epoch, log.Copy.Epoch), cmp.Compare(c.Term, log.Copy.Term), cmp.Compare(c.Index, log.Copy.Index)) > 0 {
				log = r
			}
		case r.hasNewerDataThan(data):
			data = r
		}
	}
	if log.Copy.ClusterID != "" && !data.hasNewerDataThan(log) {
		data = log
	}
	return log, data
}

func (r replicaStatus) hasNewerDataThan(other replicaStatus) bool {
	return cmp.Or(cmp.Compare(r.Copy.Epoch, other.Copy.Epoch), cmp.Compare(r.Copy.Index, other.Copy.Index)) > 0
}

// canElect reports whether a majority of the voters has responded and still has a log.
func (s *survey) canElect(voters []state.NodeID) bool {
	count := 0
	for _, r := range s.replicas {
		if r.Copy.Term > 0 && slices.Contains(voters, r.ID) {
			count++
		}
	}
	return 2*count > len(voters)
}

// canSpare reports whether a replica may restart now. Of several that must, the last one serves until another is back.
func (s *survey) canSpare(self replicaStatus) bool {
	keepsServing := func(r replicaStatus) bool { return r.IsReady && (!r.NeedsRestart || r.Name > self.Name) }
	return !self.IsReady || s.size == 1 || s.has(func(r replicaStatus) bool { return r.Name != self.Name && keepsServing(r) })
}
