package proxy

import "github.com/weir-lb/weir/lb/request"

// identifyClient lets all nodes choose the same new server for a client that a roll moves.
func (x *upstreamFetch) identifyClient() {
	a := &x.PickArgs
	if len(a.PlainStickyID) == 0 {
		a.AddToClientHash(x.stickyID)
		return
	}
	// A route or a plaintext cookie is the same for all clients of a server.
	addr := x.r.Client.As16()
	a.AddToClientHash(addr[:])
	header := &x.r.Header
	for i := range header.Fields {
		if f := &header.Fields[i]; f.ID == request.HeaderCookie {
			a.AddToClientHash(header.Value(f))
		}
	}
}
