package search

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// requestTimeout is how long a client waits. It allows for slow links.
const requestTimeout = 3 * time.Second

// entrances returns the addresses to which new clients connect now: the virtual IPs, the answer of the cluster's DNS zone, or the
// nodes that an external load balancer finds ready.
func (r *run) entrances() []string { return r.entrancesAmong(r.running()) }

var errNoEntrance = errors.New("clients find no ready node")

// entrancesAmong asks only some nodes. Any goroutine may call it.
func (r *run) entrancesAmong(nodes []*node) []string {
	if len(r.addresses) > 0 {
		return r.addresses
	}
	answers := make([][]string, len(nodes))
	inParallel(nodes, func(i int, n *node) {
		switch addr := n.Addr.String(); {
		case r.entry == "dns":
			answers[i] = r.lookUpZone(addr)
		case get(nodetest.NewUserOn(r.Clients, requestTimeout), addr, "/ready") == "ready":
			answers[i] = []string{addr}
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(answers...))))
}

func (r *run) lookUpZone(nameServer string) (addrs []string) {
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return r.Clients.Dial(ctx, network, net.JoinHostPort(nameServer, dnsZonePort))
	}}
	ctx, cancel := context.WithTimeout(r.T.Context(), time.Second)
	defer cancel()
	found, _ := resolver.LookupNetIP(ctx, "ip4", dnsZone+".") // a resolver would ask the next node
	for _, addr := range found {
		addrs = append(addrs, addr.Unmap().String())
	}
	return addrs
}

// nodesAt returns the nodes whose machines have an entrance.
func (r *run) nodesAt(entrance string) []*node {
	holders := r.Holders(entrance)
	return filter(r.nodes, func(n *node) bool { return slices.Contains(holders, n.Node) })
}

// serversAt returns the nodes that may get a new connection to an entrance.
func (r *run) serversAt(entrance string) []*node {
	holders := r.nodesAt(entrance)
	if !distributes(r.settings) || !slices.Contains(r.addresses, entrance) {
		return holders
	}
	return append(holders, without(filter(r.nodes, func(n *node) bool { return n.IsRunning() }), holders)...)
}

// get uses a new connection, because none survives a crash.
func get(u *nodetest.User, addr, path string) string {
	defer u.Close()
	return u.Get(addr, path)
}

// getLocally asks a node from its own machine, whatever its links do.
func getLocally(n *node, path string) string {
	return get(nodetest.NewUserOn(n.Shell, requestTimeout), localAddr, path)
}

func isFromBackend(response string) bool {
	return strings.HasPrefix(response, "app") || strings.HasPrefix(response, "canary")
}

func isLoggedOut(response string) bool { return strings.HasPrefix(response, "401") }
