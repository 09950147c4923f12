package search

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// keepTime is how long a drain or a graceful shutdown keeps the connections of an address that has moved.
	keepTime = 30 * time.Second
	// retransmitTime is how late a connection may end. Its last segment may be repeated during a failover.
	retransmitTime = 2 * detectionTime
	// backoffTime is how much later it may end after an outage of its path, in which TCP doubles its pauses.
	backoffTime = 45 * time.Second
	// maxOutage is the longest loss of its path that a connection must survive.
	maxOutage = 8 * time.Second
	// pathReturnTime is how long a path must work for the next outage to count as another one.
	pathReturnTime = 5 * time.Second
	// resetTime is how soon a client that only waits must learn that its node has crashed.
	resetTime = 15 * time.Second
	// listTime is how long a node may take to tell the others of a new connection.
	listTime = time.Second

	maxConnections = 40
)

// The exceptions of connectionsKept.
const (
	processEnded exception = "its node has crashed or stopped at once"
	pathGone     exception = "its path was gone for too long"
	limitExpired exception = "the time limit of a drain or shutdown has expired"
	cannotWork   exception = "its node gets its packets, but cannot respond"
	notListed    exception = "the other nodes do not know of it yet"
)

// connection is a long connection to a virtual IP, which is open when a step begins. transfers_test.go has its kinds.
type connection struct {
	transfer
	address   string
	node      *node     // that has the connection
	takenAt   time.Time // when its node last took the address; zero if that was before the history
	startedAt time.Time
	dueAt     time.Time
	result    chan connectionResult

	unlistedAt time.Time // when cluster messages failed while it was new

	hasMoved    bool      // another node has held the address
	hasMetFault bool      // of any node or link
	limit       time.Time // after which it may be closed; zero if there is none
	limitReason exception
	mayFail     exception

	crashedAt     time.Time // of its node; zero unless its client waits for the reset
	mayMissResets exception
}

type connectionResult struct {
	err     error
	endedAt time.Time
}

// pathOutage is the last time at which some packets had no path.
type pathOutage struct {
	since, until time.Time
	continues    bool
}

// extend notes that the path is gone from now until a time.
func (o *pathOutage) extend(until time.Time) {
	if !o.continues && time.Since(o.until) > pathReturnTime {
		o.since = time.Now()
	}
	if until.After(o.until) {
		o.until = until
	}
}

func hasLongConnections(s settings) bool { return s.is("entry", "arp") && !s.is("uploads", "off") }

func distributes(s settings) bool { return s.is("entry", "arp") && s.is("distribute", "on") }

// startConnections starts one of each kind for each address, or with "distribute" two.
func (r *run) startConnections() {
	if !hasLongConnections(r.settings) {
		return
	}
	r.updateOffers()
	kinds := transfers()
	if distributes(r.settings) {
		kinds = slices.Repeat(kinds, 2)
	}
	for _, kind := range kinds {
		for _, address := range r.addresses {
			if len(r.connections) < maxConnections && slices.ContainsFunc(r.nodesAt(address), r.mayKeepClients) {
				r.startConnection(kind, address)
			}
		}
	}
	time.Sleep(10 * time.Millisecond) // simulated
}

func (r *run) mayKeepClients(n *node) bool {
	return r.promises.couldServe(n) && !n.pathOutage.continues
}

// startConnection gives up at once if no node accepts it, which the rounds of requests judge.
func (r *run) startConnection(kind transfer, address string) {
	conn, err := r.Clients.Dialer(net.Dialer{Timeout: 10 * time.Millisecond})(r.T.Context(), "tcp", address+":80")
	if err != nil {
		return
	}
	client := conn.LocalAddr().(*net.TCPAddr).AddrPort()
	owners := filter(r.nodes, func(n *node) bool {
		return r.mayKeepClients(n) && slices.Contains(n.Connections(netip.MustParseAddr(address)), client)
	})
	if len(owners) == 0 {
		_ = conn.Close() // nothing was sent
		return
	}
	length := r.duration(r.settings.get("uploads"))
	c := &connection{
		transfer:  kind,
		address:   address,
		node:      owners[0],
		takenAt:   r.offers.takenAt[holding{node: owners[0], address: address}],
		startedAt: time.Now(),
		dueAt:     time.Now().Add(length + retransmitTime),
		result:    make(chan connectionResult, 1),
	}
	c.mayFail = r.mayLackOffer(c) // the next step may stop the node that lacks it
	r.connections = append(r.connections, c)
	deadline := c.dueAt.Add(backoffTime)
	go func() {
		defer conn.Close()
		err := kind.run(conn, length, deadline)
		c.result <- connectionResult{err: err, endedAt: time.Now()}
	}()
}

// isNew reports whether the other nodes may lack the connection, and take its node's silence for an outage that began before it was listed.
func (c *connection) isNew() bool {
	return time.Since(c.startedAt) <= listTime || time.Since(c.unlistedAt) <= failoverTime
}

func (c *connection) allowEndAt(limit time.Time, reason exception) {
	if c.limit.IsZero() || limit.Before(c.limit) {
		c.limit = limit
		c.limitReason = reason
	}
}

func (r *run) connectionsOn(nodes ...*node) []*connection {
	return filter(r.connections, func(c *connection) bool { return slices.Contains(nodes, c.node) })
}

func excuseConnections(connections []*connection, e exception) {
	for _, c := range connections {
		c.mayFail = cmp.Or(c.mayFail, e)
	}
}

// limitConnections notes that some nodes begin a drain or a graceful shutdown. They close WebSockets in the last quarter of the time.
func (r *run) limitConnections(nodes ...*node) {
	r.disturbResets()
	for _, c := range r.connectionsOn(nodes...) {
		limit := keepTime
		if c.isWebSocket {
			limit -= keepTime / 4
		}
		c.allowEndAt(time.Now().Add(limit), limitExpired)
	}
}

// disturbResets notes an event that may keep a successor from resetting the connections of a crashed node.
func (r *run) disturbResets() {
	for _, c := range filter(r.connections, func(c *connection) bool { return !c.crashedAt.IsZero() }) {
		c.mayMissResets = cmp.Or(c.mayMissResets, "another node has failed or left")
	}
}

// connectionsMeetStop notes what the stop of some nodes may do. Their state must already show it.
func (r *run) connectionsMeetStop(method string, nodes []*node) {
	r.disturbResets()
	r.interruptPaths(r.nodes, time.Now())
	lacksSuccessor := noNodeCanServe.unless(slices.ContainsFunc(r.nodes, r.promises.couldServe))
	isReachable := func(n *node) bool { return r.promises.couldServe(n) && r.has(n, reachPeers) }
	quitsAlone := cmp.Or(lacksSuccessor, noSuccessor.unless(slices.ContainsFunc(r.nodes, isReachable)))
	isQuitting := func(n *node) bool { return n.stopped && !slices.Contains(nodes, n) }
	excuseConnections(r.connectionsOn(filter(r.nodes, isQuitting)...), quitsAlone)
	if method == "quit" {
		r.limitConnections(nodes...)
		excuseConnections(r.connectionsOn(nodes...), quitsAlone)
		excuseConnections(r.connectionsOn(filter(nodes, func(n *node) bool { return !r.has(n, reachPeers) })...), noSuccessor)
		return
	}
	for _, c := range r.connectionsOn(nodes...) {
		if c.onlyWaits && c.mayFail == promised && len(c.result) == 0 {
			c.crashedAt = time.Now()
			c.mayMissResets = cmp.Or(
				lacksSuccessor,
				notListed.when(c.isNew()),
				exception("other nodes have failed too").when(len(filter(r.nodes, r.promises.isFailing)) > 1 || len(r.faults) > 0),
			)
		}
	}
	excuseConnections(r.connectionsOn(nodes...), processEnded)
}

// connectionsMeetFault notes a new fault.
func (r *run) connectionsMeetFault(f *fault) {
	r.disturbResets()
	for _, c := range r.connections {
		c.hasMetFault = true
		if f.provides&reachPeers != 0 && time.Since(c.startedAt) <= listTime {
			c.unlistedAt = time.Now()
		}
	}
	affected := r.connectionsOn(f.nodes...)
	if f.provides == accept {
		isSlow := func(c *connection) bool { return c.isSlowClient }
		excuseConnections(filter(affected, isSlow), "a node without descriptors closes slow clients")
	}
	if f.name == "segment" && f.mode != "slow" {
		excuseConnections(filter(r.connections, (*connection).isNew), notListed)
	}
	if f.provides&reachClients == 0 || f.mode == "slow" {
		return
	}
	r.interruptPaths(r.nodes, cmp.Or(f.endsAt, time.Now())) // it may have hit the holder
	excuseConnections(affected, cmp.Or(
		exception("a link rejects its packets").when(f.mode == "refusing"),
		cannotWork.when(f.name == "clients" && r.settings.is("networks", "1")),
	))
	excuseConnections(filter(affected, (*connection).isNew), notListed)
}

// updatePaths notes which nodes have no path: they do not reach the clients, or no node that can hold the address.
func (r *run) updatePaths() {
	r.updateOffers()
	isCutOff := func(n *node) bool {
		return slices.ContainsFunc(r.faults, func(f *fault) bool {
			isOnPath := f.name == "segment" || (f.provides&reachClients != 0 && slices.Contains(f.nodes, n))
			return isOnPath && f.mode != "slow" && f.repairs != nil && f.endsAt.IsZero()
		})
	}
	hasHolder := slices.ContainsFunc(r.running(), func(n *node) bool { return !n.starting && !n.drained && !isCutOff(n) })
	for _, n := range r.nodes {
		isGone := isCutOff(n) || !hasHolder
		if isGone || n.pathOutage.continues {
			r.interruptPaths([]*node{n}, time.Now())
		}
		n.pathOutage.continues = isGone
	}
}

// interruptPaths notes that the connections of some nodes have no path from now until a time.
func (r *run) interruptPaths(nodes []*node, until time.Time) {
	for _, n := range nodes {
		o := &n.pathOutage
		o.extend(until)
		for _, c := range r.connectionsOn(n) {
			if o.until.Sub(o.since) > maxOutage {
				c.allowEndAt(o.since.Add(maxOutage), pathGone)
			}
		}
	}
}

// checkConnections judges those that have ended or are overdue.
func (r *run) checkConnections() {
	r.updatePaths()
	for _, c := range slices.Clone(r.connections) {
		c.hasMoved = c.hasMoved || !slices.Contains(r.nodesAt(c.address), c.node)
		c.mayFail = cmp.Or(c.mayFail, r.mayLackOffer(c))
		result := connectionResult{err: errors.New("it hangs"), endedAt: time.Now()}
		switch {
		case len(c.result) > 0:
			result = <-c.result
		case !c.crashedAt.IsZero() && time.Since(c.crashedAt) <= resetTime:
			continue
		case c.mayFailAt(time.Now()) == promised && time.Now().Before(c.deadline()):
			continue
		}
		r.connections = without(r.connections, []*connection{c})
		r.checkConnection(c, result)
	}
}

func (c *connection) mayFailAt(t time.Time) exception {
	return cmp.Or(c.mayFail, c.limitReason.unless(t.Before(c.limit)))
}

func (c *connection) deadline() time.Time {
	if c.hasMetFault {
		return c.dueAt.Add(backoffTime)
	}
	return c.dueAt
}

func (r *run) checkConnection(c *connection, result connectionResult) {
	check := "a connection to the holder is kept"
	switch {
	case c.hasMetFault:
		check = "a connection outlasts a fault"
	case c.hasMoved:
		check = "a connection outlasts its node's address"
	}
	if r.isEnforced(check, c.mayFailAt(result.endedAt)) && result.err != nil {
		r.violate(connectionsKept, "%s to %s through %s, begun at %s, has ended at %s: %v",
			c.name, c.address, c.node, c.startedAt.Format(clockFormat), result.endedAt.Format(clockFormat), result.err)
	}
	if c.crashedAt.IsZero() {
		return
	}
	if r.isEnforced("a waiting client learns of a crash", c.mayMissResets) && result.endedAt.Sub(c.crashedAt) > resetTime {
		r.violate(connectionsKept, "%s to %s, begun at %s, is still open %v after the end of %s",
			c.name, c.address, c.startedAt.Format(clockFormat), resetTime, c.node)
	}
}

// awaitConnections waits until all have been judged.
func (r *run) awaitConnections() {
	for len(r.connections) > 0 {
		r.observeFor(observeInterval)
	}
}

// connectionsFocus has the faults that make a node give up its traffic, or seem dead, although its connections work.
func connectionsFocus() focus {
	return focus{
		settings: map[string]choices{
			"entry":      words("arp"),
			"uploads":    words("45s"),
			"distribute": words("off on"),
			"checks":     words("on on off"),
			"nodes":      words("2 2 3 3 3 3 4"),
		},
		operations:   words("outage outage outage break break stop restart drain"),
		dependencies: words("local-check local-check backends backends descriptors disk peers peers raft-port segment"),
		plots: choices{
			"wait 5s; outage * dead all; wait 20s; outage; wait 20s",
			"wait 5s; outage * * holder|standby; wait 5s|20s; outage * * holder|same; wait 20s",
			"wait 5s; break * * holder; wait 20s; outage|repair|restart; wait 20s",
			"wait 5s; break * * holder; wait 20s; stop|drain|break; wait 20s",
			"wait 5s; stop power-off|power-off|kill holder|holder|standby; wait 20s; start; wait 20s; restart power-off holder; wait 20s",
			"wait 5s; restart power-off holder|holder|standby; wait 20s; stop power-off holder; wait 20s",
			"stop quit|term standby; stop power-off leader|holder; wait 20s; start; wait 20s", // nodes return together
			"stop * standbys; wait 5s|20s; start; wait 20s",
		},
	}
}
