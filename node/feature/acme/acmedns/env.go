package acmedns

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

const dialTimeout = 10 * time.Second

// Env is how providers and checkers connect, look up names and run programs.
type Env struct {
	Host     host.Host
	Resolver *config.Resolver // nil for the system's
}

// Dialer returns a function that opens connections, and looks up their names with the resolver.
func (e Env) Dialer() host.DialFunc {
	return e.Host.Dialer(net.Dialer{Timeout: dialTimeout, Resolver: e.newNetResolver()})
}

// newNetResolver returns a resolver that asks the configured name servers in turn, or nil for the system's.
func (e Env) newNetResolver() *net.Resolver {
	if e.Resolver == nil {
		return nil
	}
	servers := e.Resolver.Servers
	var queries atomic.Uint32
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return e.Host.Dial(ctx, network, servers[queries.Add(1)%uint32(len(servers))])
	}}
}
