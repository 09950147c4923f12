package proxy

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"

	"github.com/weir-lb/weir/lb/request"
)

// prepareForRoll gives the pool what it needs to choose a new server for a client that a roll moves.
func (x *upstreamFetch) prepareForRoll() {
	a := &x.PickArgs
	if a.StickyServerID != 0 || len(a.PlainStickyID) > 0 {
		x.identifyClient()
		return
	}
	accept, _ := x.r.Header.Find([]byte("Accept"))
	if x.isWebSocket() || bytes.HasPrefix(accept, []byte("text/event-stream")) {
		a.SetOpensStream()
		a.AddToClientHash(binary.LittleEndian.AppendUint64(nil, rand.Uint64()))
	}
}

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
