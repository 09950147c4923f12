package lb

import (
	"context"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/lb/internal/websocket"
)

// CloseWebSockets closes the WebSockets of the clients of local addresses, evenly spread over period. It returns when it has begun to
// close the last one, or ctx is done.
func (b *Balancer) CloseWebSockets(ctx context.Context, addrs []netip.Addr, period time.Duration) {
	websocket.CloseOver(ctx, b.webSockets.SelectByLocalAddr(addrs), period)
}

// CloseServerStreams is CloseWebSockets for the WebSockets and event streams of server addresses, in the upstreams with the given keys.
func (b *Balancer) CloseServerStreams(ctx context.Context, upstreams, addrs []string, period time.Duration) {
	websocket.CloseOver(ctx, b.webSockets.SelectByServer(upstreams, addrs), period)
}
