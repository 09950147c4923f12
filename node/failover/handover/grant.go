package handover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/placement"
)

const (
	grantTimeout       = 10 * time.Second
	grantRetryInterval = 100 * time.Millisecond
	// maxNamedNodes limits the length of a refusal, and the number of warnings.
	maxNamedNodes = 8
)

const (
	adviceAddNode = "start another node or return one to service first"
	adviceRepair  = "repair that first"
)

func (svc *Service) handleStart(r *admin.Request, _ admin.None) (admin.None, error) {
	svc.startMu.Lock()
	defer svc.startMu.Unlock()
	defer svc.isAsking.Store(false)
	svc.warnings.Store(nil)
	g := &grant{Service: svc, findings: map[string][]placement.Finding{}, askedToStandBack: map[string]bool{}}
	if svc.cluster.Config() != nil {
		if err := g.await(r.Context()); err != nil {
			return admin.None{}, err
		}
	}
	if err := svc.drain(r.Actor); err != nil {
		return admin.None{}, admin.Errorf(admin.CommandFailed, "%v", err)
	}
	svc.warnings.Store(&g.caveats)
	return admin.None{}, nil
}

// grant is one attempt to get the consent of the other nodes to a drain.
type grant struct {
	*Service
	uses             []placement.Use                // of the latest check
	findings         map[string][]placement.Finding // by the ID of each node that was checked, without the failures that this one shares
	askedToStandBack map[string]bool                // by node ID
	caveats          []string
}

// await returns nil once each address has a successor that stays in service, and will not move to a worse one.
//
// As in Dekker's algorithm, a node sets isAsking before it reads that flag of the others, and relies only on nodes that are not asking.
// Two nodes therefore never rely on each other. A node that would need an asking one with a lower ID yields: it clears its flag, so that
// the other can proceed, and is refused if it is then the last.
func (g *grant) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	g.isAsking.Store(true)
	for {
		v := g.view()
		if !v.self.Ready && !v.isFlapping && g.isAsking.Load() { // no node relies on this one
			return nil
		}
		if len(v.addresses) == 0 {
			return g.checkWithoutAddresses(ctx, &v)
		}
		if i := slices.IndexFunc(v.addresses, v.needsMajority); i >= 0 {
			return g.refusal(v.addresses[i], reasonNoMajority, adviceAddNode)
		}
		stays := func(a placement.Address, p placement.Node) bool {
			return a.CanMoveTo(p) && !p.IsSilent && !p.IsAsking
		}
		staysOrYields := func(a placement.Address, p placement.Node) bool {
			return a.CanMoveTo(p) && !p.IsSilent && (!p.IsAsking || p.ID > v.self.ID)
		}
		peers := g.survey(ctx, &v)
		unconfirmed := v.findUnmatched(peers, stays)
		if unconfirmed == nil && g.isAsking.Load() {
			isSettled, err := g.steer(ctx, &v, peers)
			if isSettled || err != nil {
				g.caveats = v.caveats(peers)
				return err
			}
			continue
		}
		if a := v.findUnmatched(peers, placement.Address.CanMoveTo); a != nil {
			return g.explainRefusal(&v, *a, peers)
		}
		g.isAsking.Store(v.findUnmatched(peers, staysOrYields) == nil)
		if unconfirmed != nil && !tick.Sleep(ctx, grantRetryInterval) {
			return g.refusal(*unconfirmed, "there is no confirmation from "+joinNames(peers, unconfirmed.CanMoveTo), adviceAddNode)
		}
	}
}

// checkWithoutAddresses is await for a node whose clients, if it has any, follow its readiness. The last such node may drain.
func (g *grant) checkWithoutAddresses(ctx context.Context, v *view) error {
	if v.hasAddresses || !v.self.Ready || len(g.failover.Reach().InUse()) == 0 {
		return nil
	}
	v.addresses = []placement.Address{{Kind: placement.ByReadiness, IsHere: true}}
	peers := g.survey(ctx, v)
	if a := v.findUnmatched(peers, placement.Address.CanMoveTo); a != nil && slices.ContainsFunc(peers, placement.Node.IsReady) {
		return g.explainRefusal(v, *a, peers)
	}
	g.caveats = v.caveats(peers)
	return nil
}

// survey returns the live nodes as they describe themselves. The possible successors of this node's clients probe the upstreams, once.
func (g *grant) survey(ctx context.Context, v *view) []placement.Node {
	peers := g.askAll(ctx, v.peers, offerRequest{ListsUses: true})
	for i := range v.addresses {
		a := &v.addresses[i]
		// A standby may be about to get the clients of a holder that drains at the same time.
		keepsIt := func(p placement.Node) bool { return a.IsServedBy(p) && !p.IsAsking }
		a.NeedsCheck = a.IsHere || (a.IsVirtualIP() && !slices.ContainsFunc(peers, keepsIt))
	}
	unchecked := slices.DeleteFunc(slices.Clone(peers), func(p placement.Node) bool {
		_, isChecked := g.findings[p.ID]
		isCandidate := slices.ContainsFunc(v.addresses, func(a placement.Address) bool { return a.NeedsCheck && a.Obstacle(p) == "" })
		return isChecked || !isCandidate || p.IsSilent
	})
	var checked []placement.Node
	if len(unchecked) > 0 {
		g.uses = mergeUses(g.failover.Reach().InUse(), peers)
		checked = g.check(ctx, unchecked)
	}
	for i := range peers {
		if p, ok := placement.FindNode(checked, peers[i].ID); ok {
			peers[i] = p
		}
		peers[i].Findings = g.findings[peers[i].ID]
	}
	return peers
}

// check makes peers probe g.uses, and records which failures this node does not share. It returns their new offers.
func (g *grant) check(ctx context.Context, peers []placement.Node) []placement.Node {
	if len(g.uses) == 0 {
		return nil
	}
	peers = g.askAll(ctx, peers, offerRequest{Check: g.uses, IsDrain: true})
	var all, own []placement.Finding
	for _, p := range peers {
		all = append(all, p.Findings...)
	}
	if len(all) > 0 {
		own = g.failover.Reach().Check(ctx, usesOf(g.uses, all))
	}
	if ctx.Err() != nil { // an interrupted probe is no shared failure
		own = nil
	}
	for _, p := range peers {
		if !p.IsSilent {
			g.findings[p.ID] = withoutSharedFailures(p.Findings, own)
		}
	}
	return peers
}

// steer keeps the virtual IPs from the nodes that have failed the check, if there is a better one. It reports whether gossip, by which
// all nodes place the addresses, shows that.
func (g *grant) steer(ctx context.Context, v *view, peers []placement.Node) (isSettled bool, _ error) {
	staying := slices.DeleteFunc(slices.Clone(peers), func(p placement.Node) bool { return p.IsAsking })
	for _, a := range v.addresses {
		if !a.IsVirtualIP() || !a.NeedsCheck {
			continue
		}
		pending := slices.DeleteFunc(worseSuccessors(a, peers, staying), func(p placement.Node) bool {
			inGossip, _ := placement.FindNode(v.peers, p.ID)
			claim, _ := inGossip.Claim(a.IP)
			return !p.Ready || (g.askedToStandBack[p.ID] && claim.Waiting)
		})
		if len(pending) > 0 {
			g.askToStandBack(ctx, pending)
			if !tick.Sleep(ctx, grantRetryInterval) {
				return false, g.refusal(a, describePeers(pending, a.ReasonOf)+", and may get the address", adviceRepair)
			}
			return false, nil
		}
		if next, exists := a.NextHolder(staying); exists && a.Assess(next).Fitness == placement.MissesUpstream { // the better nodes wait too
			better := slices.DeleteFunc(staying, func(p placement.Node) bool { return !a.CanMoveTo(p) })
			reason := next.DisplayName() + " would get it, but " + a.ReasonOf(next)
			reason = joinReasons(reason, describePeers(better, a.WaitReason))
			return false, g.refusal(a, reason, "wait or "+adviceRepair)
		}
	}
	return true, nil
}

// worseSuccessors returns the peers that have failed the check, and are less fit than one that stays in service.
func worseSuccessors(a placement.Address, peers, staying []placement.Node) []placement.Node {
	best := placement.Unable
	for _, p := range staying {
		if !p.IsSilent {
			best = max(best, a.Assess(p).Fitness)
		}
	}
	return slices.DeleteFunc(slices.Clone(peers), func(p placement.Node) bool {
		s := a.Assess(p)
		return !s.HasFailedCheck() || s.Fitness >= best
	})
}

func (g *grant) askToStandBack(ctx context.Context, peers []placement.Node) {
	peers = slices.DeleteFunc(slices.Clone(peers), func(p placement.Node) bool { return g.askedToStandBack[p.ID] })
	requestFor := func(p placement.Node) offerRequest {
		missed := slices.DeleteFunc(slices.Clone(p.Findings), func(f placement.Finding) bool { return f.Verdict == placement.Minor })
		return offerRequest{StandBack: usesOf(g.uses, missed)}
	}
	for _, p := range g.askEach(ctx, offerTimeout, peers, requestFor) {
		g.askedToStandBack[p.ID] = !p.IsSilent
	}
}

// caveats returns what the operator should know about the successors of a drain that was granted.
func (v *view) caveats(peers []placement.Node) (list []string) {
	for _, p := range sortedByName(peers) {
		for _, a := range v.addresses {
			if s := a.Assess(p); s.Fitness != placement.Unable && s.Reason != "" {
				list = append(list, "node "+p.DisplayName()+" "+s.Reason)
				break
			}
		}
	}
	return placement.Abbreviate(list, maxNamedNodes)
}

// explainRefusal returns the error for an address that can move to none of peers.
func (g *grant) explainRefusal(v *view, a placement.Address, peers []placement.Node) error {
	all := slices.Concat(peers, g.absentNodes(v))
	if slices.ContainsFunc(peers, func(p placement.Node) bool { return a.Assess(p).HasFailedCheck() }) {
		return g.refusal(a, describePeers(all, a.ReasonOf), adviceRepair)
	}
	reason := v.pending(a, peers).Reason
	if len(all) > 0 {
		reason += " (" + describePeers(all, a.ReasonOf) + ")"
	}
	return g.refusal(a, reason, adviceAddNode)
}

func (svc *Service) refusal(a placement.Address, reason, advice string) error {
	return admin.Errorf(admin.Conflict, "no other node can take over %s from %s: %s; %s, or use --force", a, svc.env.SelfName(), reason, advice)
}

// describePeers lists the peers for which describe returns a phrase, each with its phrase.
func describePeers(peers []placement.Node, describe func(placement.Node) string) string {
	var list []string
	for _, p := range sortedByName(peers) {
		if phrase := describe(p); phrase != "" {
			list = append(list, p.DisplayName()+" "+phrase)
		}
	}
	return strings.Join(placement.Abbreviate(list, maxNamedNodes), "; ")
}

// joinNames lists the peers that match, or returns "".
func joinNames(peers []placement.Node, matches func(placement.Node) bool) string {
	var names []admin.NodeName
	for _, p := range peers {
		if matches(p) {
			names = append(names, admin.NodeName{ID: p.ID, Name: p.Name})
		}
	}
	if names == nil {
		return ""
	}
	return admin.JoinNames(names)
}
