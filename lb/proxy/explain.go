package proxy

import "github.com/weir-lb/weir/lb/upstream"

// maxExplainedPeers limits the peers listed in a trace.
const maxExplainedPeers = 100

// pickExplained picks a peer and traces the decision.
func (x *fetch) pickExplained() (*upstream.Peer, error) {
	peer, list, err := x.Pool.PickExplained(&x.Args)
	x.r.Explainf("upstream: %s, %s", x.Target.Name, x.Pool.Describe())
	if x.Pool.IsSticky() && len(x.r.Attempts) == x.priorAttempts {
		x.explainSticky(list)
	}
	if len(list) == 0 {
		x.r.Explainf("peer: none; servers with resolve have none before name servers have answered")
	}
	for i, c := range list {
		if i == maxExplainedPeers {
			x.r.Explainf("peer: and %d more", len(list)-i)
			break
		}
		x.r.Explainf("peer: %s", c)
	}
	return peer, err
}

// explainSticky traces which server the request's sticky ID binds it to.
func (x *fetch) explainSticky(list []upstream.Candidate) {
	switch {
	case len(x.stickyID) == 0:
		x.r.Explainf("sticky: the request names no server")
	case x.Args.Bound == 0 && len(x.Args.Hint) == 0:
		x.r.Explainf("sticky: %q is not followed: %s", x.stickyID, x.stickyState.RejectionText())
	default:
		server := "a server that is not in the upstream"
		for _, c := range list {
			if x.Args.BoundTo(c.Peer) {
				server = c.Peer.Text
				break
			}
		}
		x.r.Explainf("sticky: %q binds the request to %s", x.stickyID, server)
	}
}
