package steering

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/node/admin"
)

// The kinds of the feature's problems.
const (
	KindNotDistributed = "address_not_distributed"
	KindPathFailed     = "packet_path_failed"
)

var problemKinds = admin.ProblemKinds{
	KindNotDistributed: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `let the nodes exchange packets with foreign source addresses within one subnet, or remove "distribute"`,
	},
	KindPathFailed: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `repair the network between the nodes and to the clients, or set "keep_connections=off" without "distribute"`,
	},
}

// missesUntilProblem outlasts the time in which gossip finds a node dead.
const missesUntilProblem = int(10 * time.Second / updateInterval)

// snapshot is the result of an update, for those who must not wait for the next.
type snapshot struct {
	status     Connections
	problems   []admin.Problem
	served     map[netip.Addr]*servedAddr // the addresses of which this node has connections
	cannotKeep map[netip.Addr]bool
}

type servedAddr struct {
	isRouted bool
	servers  []string // the IDs of the other nodes that serve it
}

func (s *Service) takeSnapshot() {
	next := &snapshot{served: map[netip.Addr]*servedAddr{}, cannotKeep: map[netip.Addr]bool{}}
	next.status.Stopping = s.isStopping
	next.status.Deadline = s.limit.EndsAt
	for _, a := range s.addresses {
		status := AddressConnections{Address: a.addr.String(), Servers: s.serverNames(a), CloseReason: a.closeReason}
		if a.kept != nil {
			status.Keeps = true
			status.RemainingConnections = a.kept.connections
		}
		next.status.Addresses = append(next.status.Addresses, status)
		if cause := s.distributionProblem(a); cause != "" {
			summary := fmt.Sprintf("%s is not distributed to all nodes", a)
			next.problems = append(next.problems, problemKinds.New(KindNotDistributed, a.addr.String(), summary, cause))
		}
		if cause := a.pathProblem(); cause != "" {
			summary := fmt.Sprintf("connections to %s fail when their packets are passed to node %s", a, s.env.SelfName())
			next.problems = append(next.problems, problemKinds.New(KindPathFailed, a.addr.String(), summary, cause))
		}
		next.cannotKeep[a.addr] = a.err != nil || a.link.LacksModules
		// The clients of closed connections may not have learned of that. Without further messages, the holder prompts them.
		if hasClosed := a.kept != nil && !a.kept.closedAt.IsZero(); !hasClosed && (a.isHeld || a.isActive()) {
			next.served[a.addr] = &servedAddr{isRouted: a.isRouted, servers: s.otherServers(a)}
		}
	}
	s.snapshot.Store(next)
}

func (s *Service) otherServers(a *address) (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(a.paths)) {
		if a.paths[id].works() && s.peer(id).offerFor(a.addr).Serves {
			ids = append(ids, id)
		}
	}
	return ids
}

// serverNames returns the nodes to which this one sends new connections of a distributed address.
func (s *Service) serverNames(a *address) (names []string) {
	isServer := map[netip.Addr]bool{}
	for _, g := range a.plan.Groups {
		for _, server := range g.Servers {
			isServer[server] = a.distributes
		}
	}
	if isServer[a.link.Addr] || (a.serves && len(a.plan.Groups) == 0) {
		names = append(names, s.env.SelfName())
	}
	for id, way := range a.paths {
		if isServer[way.Addr] {
			names = append(names, s.peer(id).name)
		}
	}
	slices.Sort(names)
	return names
}

// distributionProblem returns why "distribute" does not work between this node and another that has the parameter, or "".
func (s *Service) distributionProblem(a *address) string {
	switch {
	case !a.distributes:
		return ""
	case a.err != nil && time.Since(a.failing.Since()) > renewInterval:
		return a.err.Error()
	case s.obstacle(a) != "":
		return s.obstacle(a)
	case a.fault.cause != "":
		return fmt.Sprintf("node %s: %s", s.env.SelfName(), a.fault.cause)
	case a.linkAt.IsZero():
		return ""
	}
	for _, id := range slices.Sorted(maps.Keys(s.peers)) {
		p := s.peers[id]
		o := p.offerFor(a.addr)
		way := a.paths[id]
		switch {
		case !p.isAlive || !o.Serves:
		case a.checkOffer(&o) != "":
			return fmt.Sprintf("node %s %s", p.name, a.checkOffer(&o))
		case way != nil && way.Misses >= missesUntilProblem:
			return describeBrokenPath(p.name)
		}
	}
	return ""
}

// pathProblem returns why kept connections are slow or have recently been closed, or "".
func (a *address) pathProblem() string {
	switch {
	case !a.distributes && a.kept != nil && a.fault.cause != "":
		return a.fault.cause
	case time.Since(a.fault.closedAt) < faultMemory:
		return a.fault.closeCause
	}
	return ""
}

// Problems implements admin.Feature.
func (s *Service) Problems() []admin.Problem { return s.snapshot.Load().problems }

// Metrics implements admin.MetricSource.
func (s *Service) Metrics() []admin.Metric {
	addresses := func() []AddressConnections { return s.snapshot.Load().status.Addresses }
	return []admin.Metric{
		{
			Name:   "weir_address_remaining_connections",
			Help:   "Connections that this node still serves after an address or its share has moved.",
			Type:   admin.Gauge,
			Labels: []string{"address"},
			Collect: admin.CollectEach(addresses, func(out admin.Samples, a AddressConnections) {
				out.Add(uint64(a.RemainingConnections), a.Address)
			}),
		},
		{
			Name:   "weir_address_servers",
			Help:   "Nodes that get new connections of an address with \"distribute\", as this node sees them.",
			Type:   admin.Gauge,
			Labels: []string{"address"},
			Collect: admin.CollectEach(addresses, func(out admin.Samples, a AddressConnections) {
				if len(a.Servers) > 0 {
					out.Add(uint64(len(a.Servers)), a.Address)
				}
			}),
		},
	}
}

// Routes implements admin.Feature.
func (s *Service) Routes() []admin.Route {
	describe := func(a *admin.Action, _ admin.Params, _ KeepLimit) { a.Target = s.env.SelfName() }
	return []admin.Route{
		ConnectionsEndpoint.Handle(func(*admin.Request, admin.None) (Connections, error) {
			return s.snapshot.Load().status, nil
		}),
		KeepLimitEndpoint.HandleDescribed(describe, s.handleKeepLimit),
	}
}

func (s *Service) handleKeepLimit(_ *admin.Request, body KeepLimit) (admin.None, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := limitFromNow(time.Duration(body.Seconds * float64(time.Second)))
	switch {
	case s.limit.EndsAt.IsZero():
		return admin.None{}, admin.Errorf(admin.Conflict, "the node is not draining")
	case s.isStopping && limit.EndsAt.After(s.limit.EndsAt):
		return admin.None{}, admin.Errorf(admin.Conflict, "weir is shutting down")
	}
	s.setLimit(limit)
	return admin.None{}, nil
}
