package handover

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/failover/reach"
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
	g := &grant{Service: svc, findings: map[string][]reach.Finding{}, askedToStandBack: map[string]bool{}}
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
	uses             []reach.Use                // of the latest check
	findings         map[string][]reach.Finding // by the ID of each node that was checked, without the failures that this one shares
	askedToStandBack map[string]bool            // by node ID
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
		stays := func(a address, p peer) bool {
			return a.canMoveTo(p) && !p.isSilent && !p.isAsking
		}
		staysOrYields := func(a address, p peer) bool {
			return a.canMoveTo(p) && !p.isSilent && (!p.isAsking || p.ID > v.self.ID)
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
		if a := v.findUnmatched(peers, address.canMoveTo); a != nil {
			return g.explainRefusal(&v, *a, peers)
		}
		g.isAsking.Store(v.findUnmatched(peers, staysOrYields) == nil)
		if unconfirmed != nil && !tick.Sleep(ctx, grantRetryInterval) {
			return g.refusal(*unconfirmed, "there is no confirmation from "+joinNames(peers, unconfirmed.canMoveTo), adviceAddNode)
		}
	}
}

// checkWithoutAddresses is await for a node whose clients, if it has any, follow its readiness. The last such node may drain.
func (g *grant) checkWithoutAddresses(ctx context.Context, v *view) error {
	if v.hasAddresses || !v.self.Ready || len(g.failover.Reach().InUse()) == 0 {
		return nil
	}
	v.addresses = []address{{kind: byReadiness, isHere: true}}
	peers := g.survey(ctx, v)
	if a := v.findUnmatched(peers, address.canMoveTo); a != nil && slices.ContainsFunc(peers, peer.isReady) {
		return g.explainRefusal(v, *a, peers)
	}
	g.caveats = v.caveats(peers)
	return nil
}

// survey returns the live nodes as they describe themselves. The possible successors of this node's clients probe the upstreams, once.
func (g *grant) survey(ctx context.Context, v *view) []peer {
	peers := g.askAll(ctx, v.peers, offerRequest{ListsUses: true})
	for i := range v.addresses {
		a := &v.addresses[i]
		// A standby may be about to get the clients of a holder that drains at the same time.
		a.needsCheck = a.isHere || (a.isVirtualIP() && !slices.ContainsFunc(peers, func(p peer) bool { return a.isServedBy(p) && !p.isAsking }))
	}
	unchecked := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool {
		_, isChecked := g.findings[p.ID]
		isCandidate := slices.ContainsFunc(v.addresses, func(a address) bool { return a.needsCheck && a.obstacle(p) == "" })
		return isChecked || !isCandidate || p.isSilent
	})
	var checked []peer
	if len(unchecked) > 0 {
		g.uses = mergeUses(g.failover.Reach().InUse(), peers)
		checked = g.check(ctx, unchecked)
	}
	for i := range peers {
		if p, ok := findPeer(checked, peers[i].ID); ok {
			peers[i] = p
		}
		peers[i].findings = g.findings[peers[i].ID]
	}
	return peers
}

// check makes peers probe g.uses, and records which failures this node does not share. It returns their new offers.
func (g *grant) check(ctx context.Context, peers []peer) []peer {
	if len(g.uses) == 0 {
		return nil
	}
	peers = g.askAll(ctx, peers, offerRequest{Check: g.uses, IsDrain: true})
	var all, own []reach.Finding
	for _, p := range peers {
		all = append(all, p.findings...)
	}
	if len(all) > 0 {
		own = g.failover.Reach().Check(ctx, usesOf(g.uses, all))
	}
	if ctx.Err() != nil { // an interrupted probe is no shared failure
		own = nil
	}
	for _, p := range peers {
		if !p.isSilent {
			g.findings[p.ID] = withoutSharedFailures(p.findings, own)
		}
	}
	return peers
}

// steer keeps the virtual IPs from the nodes that have failed the check, if there is a better one. It reports whether gossip, by which
// all nodes place the addresses, shows that.
func (g *grant) steer(ctx context.Context, v *view, peers []peer) (isSettled bool, _ error) {
	staying := slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return p.isAsking })
	for _, a := range v.addresses {
		if !a.isVirtualIP() || !a.needsCheck {
			continue
		}
		pending := slices.DeleteFunc(a.worseSuccessors(peers, staying), func(p peer) bool {
			inGossip, _ := findPeer(v.peers, p.ID)
			claim, _ := inGossip.Claim(a.ip)
			return !p.Ready || (g.askedToStandBack[p.ID] && claim.Waiting)
		})
		if len(pending) > 0 {
			g.askToStandBack(ctx, pending)
			if !tick.Sleep(ctx, grantRetryInterval) {
				return false, g.refusal(a, describePeers(pending, a.reasonOf)+", and may get the address", adviceRepair)
			}
			return false, nil
		}
		if next, exists := a.nextHolder(staying); exists && a.assess(next).fitness == missesUpstream { // the better nodes wait too
			better := slices.DeleteFunc(staying, func(p peer) bool { return !a.canMoveTo(p) })
			reason := next.name() + " would get it, but " + a.reasonOf(next)
			reason = joinReasons(reason, describePeers(better, a.waitReason))
			return false, g.refusal(a, reason, "wait or "+adviceRepair)
		}
	}
	return true, nil
}

// worseSuccessors returns the peers that have failed the check, and are less fit than one that stays in service.
func (a address) worseSuccessors(peers, staying []peer) []peer {
	best := unable
	for _, p := range staying {
		if !p.isSilent {
			best = max(best, a.assess(p).fitness)
		}
	}
	return slices.DeleteFunc(slices.Clone(peers), func(p peer) bool {
		s := a.assess(p)
		return !s.hasFailedCheck() || s.fitness >= best
	})
}

func (g *grant) askToStandBack(ctx context.Context, peers []peer) {
	peers = slices.DeleteFunc(slices.Clone(peers), func(p peer) bool { return g.askedToStandBack[p.ID] })
	requestFor := func(p peer) offerRequest {
		missed := slices.DeleteFunc(slices.Clone(p.findings), func(f reach.Finding) bool { return f.Verdict == reach.Minor })
		return offerRequest{StandBack: usesOf(g.uses, missed)}
	}
	for _, p := range g.askEach(ctx, offerTimeout, peers, requestFor) {
		g.askedToStandBack[p.ID] = !p.isSilent
	}
}

// caveats returns what the operator should know about the successors of a drain that was granted.
func (v *view) caveats(peers []peer) (list []string) {
	for _, p := range sortedByName(peers) {
		for _, a := range v.addresses {
			if s := a.assess(p); s.fitness != unable && s.reason != "" {
				list = append(list, "node "+p.name()+" "+s.reason)
				break
			}
		}
	}
	return abbreviate(list, maxNamedNodes)
}

// explainRefusal returns the error for an address that can move to none of peers.
func (g *grant) explainRefusal(v *view, a address, peers []peer) error {
	all := slices.Concat(peers, g.absentNodes(v))
	if slices.ContainsFunc(peers, func(p peer) bool { return a.assess(p).hasFailedCheck() }) {
		return g.refusal(a, describePeers(all, a.reasonOf), adviceRepair)
	}
	reason := v.pending(a, peers).Reason
	if len(all) > 0 {
		reason += " (" + describePeers(all, a.reasonOf) + ")"
	}
	return g.refusal(a, reason, adviceAddNode)
}

func (a address) reasonOf(p peer) string { return a.assess(p).reason }

func (svc *Service) refusal(a address, reason, advice string) error {
	return admin.Errorf(admin.Conflict, "no other node can take over %s from %s: %s; %s, or use --force", a, svc.env.SelfName(), reason, advice)
}

// describePeers lists the peers for which describe returns a phrase, each with its phrase.
func describePeers(peers []peer, describe func(peer) string) string {
	var list []string
	for _, p := range sortedByName(peers) {
		if phrase := describe(p); phrase != "" {
			list = append(list, p.name()+" "+phrase)
		}
	}
	return strings.Join(abbreviate(list, maxNamedNodes), "; ")
}

// joinNames lists the peers that match, or returns "".
func joinNames(peers []peer, matches func(peer) bool) string {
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
