package servers

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
)

const (
	// failingPeerMemory is how long a peer counts as failing after a failed attempt.
	failingPeerMemory = time.Minute

	hostLookupInterval = 10 * time.Second // for each name
	maxLookupsPerRound = 20               // a round starts at most once a second
	maxAddressesListed = 3
)

// addressWatch finds the failing peers whose address is no longer one of their server's host name.
type addressWatch struct {
	mu          sync.Mutex
	fails       map[upstream.PeerID]failCount
	lookups     map[string]*hostLookup // by host name, for the servers that fail
	isLookingUp bool
	nextRound   time.Time
	outdated    []outdatedPeer // as of the last checkAddresses
}

type failCount struct {
	fails  uint64
	roseAt time.Time
}

type hostLookup struct {
	server *lb.HostnameServer
	addrs  []netip.Addr // nil before the first lookup, and after one that has failed
	doneAt time.Time
}

// excludes reports whether the name no longer has addr. The query for one address family can fail alone, so only addresses of
// the same family prove that.
func (l *hostLookup) excludes(addr netip.Addr) bool {
	isSameFamily := func(other netip.Addr) bool { return other.Is4() == addr.Is4() }
	return slices.ContainsFunc(l.addrs, isSameFamily) && !slices.Contains(l.addrs, addr)
}

type outdatedPeer struct {
	server  *lb.HostnameServer
	peer    *upstream.Peer
	current []netip.Addr
}

func (o *outdatedPeer) cause() string {
	var addrs []string
	for _, addr := range o.current[:min(len(o.current), maxAddressesListed)] {
		addrs = append(addrs, addr.String())
	}
	return fmt.Sprintf("%s now has another address (%s), but weir still uses %s", o.server.Host, strings.Join(addrs, ", "), o.peer.Addr.AddrPort.Addr())
}

func (o *outdatedPeer) action() string {
	const reload = `run "weir -s reload" to resolve the name again; to follow such changes, `
	if o.server.IsImplicit {
		return reload + `use an upstream block with "zone", "resolver" and "server ` + o.server.Name + ` resolve"`
	}
	return reload + `add "resolve" to the server, and "zone" and "resolver" to its upstream`
}

// explains reports whether p is about the peer, or about its whole upstream.
func (o *outdatedPeer) explains(p *admin.Problem) bool {
	isFailure := slices.Contains([]string{KindUpstreamDown, KindServerFailing, KindUpstreamUnreachable}, p.Kind)
	addr := FailingServer(p)
	return isFailure && p.Object == string(o.server.Upstream) && (addr == "" || addr == o.peer.AddrText)
}

// ExplainOutdatedAddresses changes the cause and the action of the problems that an outdated address explains.
func (svc *Service) ExplainOutdatedAddresses(list []admin.Problem) {
	w := &svc.addresses
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range list {
		p := &list[i]
		if j := slices.IndexFunc(w.outdated, func(o outdatedPeer) bool { return o.explains(p) }); j >= 0 {
			p.Cause = w.outdated[j].cause() + "; " + p.Cause
			p.Action = w.outdated[j].action()
		}
	}
}

// checkAddresses finds the outdated addresses. It returns a notice for each one that explains neither a problem in known nor an
// unreachable upstream.
func (svc *Service) checkAddresses(known []admin.Problem) []admin.Problem {
	unreachable := svc.failover.UnreachableUpstreams()
	maps.Copy(unreachable, svc.failover.DisregardedUpstreams())
	w := &svc.addresses
	w.mu.Lock()
	defer w.mu.Unlock()
	svc.findOutdatedPeersLocked(unreachable)
	svc.startLookupsLocked()
	var l problemList
	for _, o := range w.outdated {
		_, isReported := unreachable[o.server.Upstream]
		if !isReported && !slices.ContainsFunc(known, func(p admin.Problem) bool { return o.explains(&p) }) {
			key := string(o.server.Upstream)
			l.add(KindOutdatedAddress, key, key+": attempts at "+o.peer.AddrText+" have failed", o.cause(), o.peer.AddrText).Action = o.action()
		}
	}
	return l
}

func (svc *Service) findOutdatedPeersLocked(unreachable map[config.UpstreamKey]string) {
	w := &svc.addresses
	fails := map[upstream.PeerID]failCount{}
	lookups := map[string]*hostLookup{}
	w.outdated = nil
	all := svc.balancer.HostnameServers()
	var failing map[string][]*upstream.Peer
	for i := range all {
		s := &all[i]
		if i == 0 || s.Upstream != all[i-1].Upstream {
			peers := w.failingPeers(svc.balancer.PeerFailures(s.Upstream), fails)
			if _, found := unreachable[s.Upstream]; found { // its attempts may not have timed out yet
				peers = svc.balancer.PeersOf(s.Upstream)
			}
			failing = groupByServer(peers)
		}
		for _, peer := range failing[s.Name] {
			if lookups[s.Host] == nil {
				lookups[s.Host] = cmp.Or(w.lookups[s.Host], &hostLookup{server: s})
			}
			if lookup := lookups[s.Host]; lookup.excludes(peer.Addr.AddrPort.Addr()) {
				w.outdated = append(w.outdated, outdatedPeer{server: s, peer: peer, current: lookup.addrs})
			}
		}
	}
	w.fails = fails
	w.lookups = lookups
}

func groupByServer(peers []*upstream.Peer) map[string][]*upstream.Peer {
	if len(peers) == 0 {
		return nil
	}
	byName := map[string][]*upstream.Peer{}
	for _, p := range peers {
		byName[p.ServerName] = append(byName[p.ServerName], p)
	}
	return byName
}

// failingPeers returns the peers that are faulty or have recently failed, and adds the counts of all to fails.
func (w *addressWatch) failingPeers(peers []upstream.PeerFailures, fails map[upstream.PeerID]failCount) (failing []*upstream.Peer) {
	for _, p := range peers {
		count := w.fails[p.PeerID()]
		if p.Fails != count.fails { // the API can reset the count
			count = failCount{fails: p.Fails, roseAt: time.Now()}
		}
		fails[p.PeerID()] = count
		if p.IsFaulty || time.Since(count.roseAt) < failingPeerMemory {
			failing = append(failing, p.Peer)
		}
	}
	return failing
}

// forgetLookups must follow a reload, which has resolved the names more recently.
func (w *addressWatch) forgetLookups() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lookups = nil
	w.outdated = nil
}

// startLookupsLocked resolves the names that are due, one by one in the background.
func (svc *Service) startLookupsLocked() {
	w := &svc.addresses
	if w.isLookingUp || time.Now().Before(w.nextRound) {
		return
	}
	due := slices.SortedFunc(maps.Values(w.lookups), func(a, b *hostLookup) int { return a.doneAt.Compare(b.doneAt) })
	due = slices.DeleteFunc(due, func(l *hostLookup) bool { return time.Since(l.doneAt) < hostLookupInterval })
	if len(due) == 0 {
		return
	}
	w.isLookingUp = true
	w.nextRound = time.Now().Add(time.Second)
	svc.cluster.Go("lookup of failing servers", func() {
		for _, l := range due[:min(len(due), maxLookupsPerRound)] {
			addrs, err := svc.balancer.LookupHost(svc.cluster.Context(), l.server.Host, l.server.Pos)
			if err != nil {
				addrs = nil
			}
			slices.SortFunc(addrs, netip.Addr.Compare)
			w.mu.Lock()
			l.addrs = addrs
			l.doneAt = time.Now()
			w.mu.Unlock()
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.isLookingUp = false
	})
}
