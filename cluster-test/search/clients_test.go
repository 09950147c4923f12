package search

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// requestTimeout is how long a client waits. It allows for slow links.
const requestTimeout = 3 * time.Second

// user has a login.
type user struct {
	*nodetest.User
	mayLoseLogin bool // an exception applies
}

// entrances returns the addresses to which new clients connect now: the virtual IPs, the answer of the cluster's DNS zone, or the
// nodes that an external load balancer finds ready.
func (r *run) entrances() []string {
	if len(r.addresses) > 0 {
		return r.addresses
	}
	nodes := r.running()
	answers := make([][]string, len(nodes))
	inParallel(nodes, func(i int, n *node) {
		switch addr := n.Addr.String(); {
		case r.entry == "dns":
			answers[i] = r.lookUpZone(addr)
		case get(r.newUser(), addr, "/ready") == "ready":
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

func (r *run) newUser() *nodetest.User { return nodetest.NewUserOn(r.Clients, requestTimeout) }

// get uses a new connection, because none survives a failover.
func get(u *nodetest.User, addr, path string) string {
	defer u.Close()
	return u.Get(addr, path)
}

// getLocally asks a node from its own machine, whatever its links do.
func getLocally(n *node, path string) string {
	return get(nodetest.NewUserOn(n.Shell, requestTimeout), localAddr, path)
}

func isFromBackend(response string) bool { return strings.HasPrefix(response, "app") }

func isLoggedOut(response string) bool { return strings.HasPrefix(response, "401") }

// logIn adds users. There is one for each node, so that all entrances can be tried at once.
func (r *run) logIn() {
	entrances := r.entrances()
	if len(entrances) == 0 {
		return
	}
	users := make([]*user, maxNodes+1)
	isRisky := r.promises.isLoginRisky()
	inParallel(users, func(i int, _ *user) {
		u := &user{User: r.newUser(), mayLoseLogin: isRisky}
		u.Cookies["user"] = fmt.Sprint("user", len(r.users)+i)
		u.Backend = get(u.User, entrances[i%len(entrances)], "/login")
		users[i] = u
	})
	r.users = append(r.users, filter(users, func(u *user) bool { return isFromBackend(u.Backend) })...)
	time.Sleep(100 * time.Millisecond) // simulated; the nodes exchange the sessions
}

// visit is one request of a user.
type visit struct {
	user     *user
	entrance string
	nodes    []*node // that had the entrance during the request
	response string
}

// visitAll sends the next users through all entrances.
func (r *run) visitAll() []*visit {
	var visits []*visit
	entrances := r.entrances()
	r.rounds++
	for i, entrance := range entrances[:min(len(entrances), len(r.users))] {
		visits = append(visits, &visit{user: r.users[(r.rounds+i)%len(r.users)], entrance: entrance, nodes: r.nodesAt(entrance)})
	}
	inParallel(visits, func(_ int, v *visit) {
		v.response = get(v.user.User, v.entrance, "/account")
		v.nodes = append(v.nodes, without(r.nodesAt(v.entrance), v.nodes)...)
	})
	return visits
}
