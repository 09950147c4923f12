package lb

import (
	"context"
	"net/netip"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/internal/websocket"
	"github.com/weir-lb/weir/lb/wire"
)

// CloseWebSockets closes the WebSockets of the clients of local addresses, evenly spread over period. It returns when it has begun to
// close the last one, or ctx is done.
func (b *Balancer) CloseWebSockets(ctx context.Context, addrs []netip.Addr, period time.Duration) {
	websocket.CloseOver(ctx, b.webSockets.SelectByLocalAddr(addrs), period)
}

// maxReconnectDelay is how long a client may wait before it reopens a stream. Browsers and Socket.IO wait up to five seconds.
const maxReconnectDelay = 10 * time.Second

// CloseServerStreams is CloseWebSockets for the WebSockets and event streams of server addresses, in the upstreams with the given keys.
func (b *Balancer) CloseServerStreams(ctx context.Context, upstreams, addrs []string, period time.Duration) {
	for _, key := range upstreams {
		if u := b.Upstream(config.UpstreamKey(key)); u != nil && len(addrs) > 0 {
			u.ExpectReconnects(addrs[0], wire.Now()+int64(period+maxReconnectDelay))
		}
	}
	websocket.CloseOver(ctx, b.webSockets.SelectByServer(upstreams, addrs), period)
}
