package proxy

import "github.com/weir-lb/weir/lb/upstream"

// maxExplainedPeers limits how many peers `weir explain` lists.
const maxExplainedPeers = 100

// pickAndExplainPeer picks a peer and adds the reason to the `weir explain` output.
func (x *upstreamFetch) pickAndExplainPeer() (*upstream.Peer, error) {
	if x.r.Explanation.OmitsLines() {
		return x.Pool.Pick(&x.PickArgs)
	}
	peer, list, err := x.Pool.PickExplained(&x.PickArgs)
	balancing := x.Pool.DescribeBalancing()
	if x.Target.Origin != "" {
		balancing += ", in " + x.Target.Origin
	}
	x.r.Explainf("upstream: %s, %s", x.Target.Name, balancing)
	if text := x.Pool.DescribeLocality(x.PickArgs.Now); text != "" {
		x.r.Explainf("locality: %s", text)
	}
	if x.Pool.IsSticky() && len(x.r.Attempts) == x.attemptsBeforeRedirect {
		x.explainSticky(list)
	}
	if len(list) == 0 {
		x.r.Explainf("peer: none; servers with the resolve or discovery parameter have no addresses until DNS or the provider returns some")
	}
	for i, c := range list {
		if i == maxExplainedPeers {
			x.r.Explainf("peer: and %d more", len(list)-i)
			break
		}
		x.r.Explainf("peer: %s", c)
	}
	if err != nil && x.Pool.HasQueue() {
		x.r.Explainf("queue: the request waits for a server, and fails only if the queue is full or its timeout passes")
	}
	return peer, err
}

// explainSticky adds to the `weir explain` output which server the request's sticky session binds it to.
func (x *upstreamFetch) explainSticky(list []upstream.PickCandidate) {
	switch {
	case len(x.stickyID) == 0:
		x.r.Explainf("sticky: the request has no sticky cookie, route or session")
	case x.PickArgs.StickyServerID == 0 && len(x.PickArgs.PlainStickyID) == 0:
		x.r.Explainf("sticky: %q is ignored: %s", x.stickyID, x.stickyState.RejectionText())
	default:
		server := "a server that is not in the upstream"
		for _, c := range list {
			if x.PickArgs.IsStickyTo(c.Peer) {
				server = c.Peer.AddrText
				break
			}
		}
		x.r.Explainf("sticky: %q binds the request to %s", x.stickyID, server)
		if hold := x.sticky.hold; hold.On {
			x.r.Explainf("sticky_hold: the request waits up to %v while its server is full or being rechecked, and a detour does not move the client",
				hold.Time)
		}
	}
}
