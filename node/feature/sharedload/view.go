package sharedload

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/loadsync"
	"github.com/weir-lb/weir/node/admin"
)

const (
	// candidatesPath is the call with which an old process, which has left gossip, asks the new one for the candidates.
	candidatesPath    = "/load/candidates"
	candidatesTimeout = 100 * time.Millisecond
)

// network implements loadsync.Cluster.
type network struct {
	cluster  clusterNode
	balancer balancer
	primary  admin.Primary
	others   []loadsync.Candidate // the last known candidates, without this process
}

// View implements loadsync.Cluster.
func (n *network) View(ctx context.Context) *loadsync.View {
	v := &loadsync.View{Zones: n.balancer.SharedLoadZones()}
	members := n.cluster.Members()
	if n.primary.IsReplica() {
		n.askPrimary(ctx)
		v.IsOld = true
		v.Candidates = n.others
		return v
	}
	v.IsStarting = !n.cluster.HasOpenedPorts()
	v.Unknown = n.cluster.AliveNodesNotInGossip()
	v.Candidates = candidatesAmong(members)
	n.others = nil
	for i, c := range v.Candidates {
		if c.ID == string(n.cluster.SelfID()) {
			v.Candidates[i].Addr = ""
		} else {
			n.others = append(n.others, c)
		}
	}
	for _, m := range members {
		if !m.Alive && !m.KeepsServing {
			v.Gone = append(v.Gone, m.ID)
		}
	}
	return v
}

func (n *network) askPrimary(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, candidatesTimeout)
	defer cancel()
	var list []loadsync.Candidate
	if err := n.primary.CallPrimary(ctx, candidatesPath, struct{}{}, &list); err == nil && len(list) > 0 {
		n.others = list
	}
}

// candidatesAmong orders the nodes by seniority, so that one that joins or restarts does not become the coordinator.
func candidatesAmong(members []gossip.Member) (list []loadsync.Candidate) {
	slices.SortFunc(members, func(a, b gossip.Member) int {
		return cmp.Or(cmp.Compare(a.SharesLoadSince, b.SharesLoadSince), cmp.Compare(a.ID, b.ID))
	})
	for _, m := range members {
		if m.Alive && !m.Restarting && m.SharesLoadSince != 0 {
			list = append(list, loadsync.Candidate{ID: m.ID, Addr: m.Link})
		}
	}
	return list
}

// Dial implements loadsync.Cluster.
func (n *network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.cluster.Link().LoadLayer().Dial(ctx, addr)
}
