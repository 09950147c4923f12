package vip

import (
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/node/failover/netif"
)

const (
	// gatewayProbeInterval is the minimum length of a round of probes. It lets every renewal of the leases start one.
	gatewayProbeInterval = leaseRenewInterval - 50*time.Millisecond
	// gatewayRetryDelay is the time after which an unanswered probe is repeated once, by broadcast, and the gateway is pinged. That ping
	// waits equally long.
	gatewayRetryDelay = 200 * time.Millisecond
	// rankPingInterval is the minimum time between two pings that determine the rank.
	rankPingInterval = 200 * time.Millisecond
	// neighborClockError covers the resolution of netif.Kernel.NeighborConfirmedAt.
	neighborClockError = 30 * time.Millisecond

	// A gateway is lossy if it had lossyGapCount gaps of at most maxGapRounds within lossyGapPeriod. It then counts as silent only after
	// lossySilenceTimeout.
	maxGapRounds        = 2
	lossyGapCount       = 3
	lossyGapPeriod      = time.Minute
	lossySilenceTimeout = 5 * time.Second
)

// gatewayProbe tests a link by asking its gateway for its MAC address, which a router answers even if it drops pings. Any next hop of
// the route will do, and so will other proof that packets pass in both directions.
type gatewayProbe struct {
	manager *VIPManager
	hops    []netif.NextHop
	isCloud bool

	current      int // index of the hop that answered last
	round        *gatewayRound
	answers      bool
	answeredAt   time.Time
	missedRounds int         // in a row
	gaps         []time.Time // when the last lossyGapCount gaps ended

	pingedAt       time.Time
	pingAnsweredAt time.Time
	unconfirmedAt  time.Time // when answersSince last failed
}

// gatewayRound is one probe with its retry.
type gatewayRound struct {
	startedAt      time.Time
	targets        []gatewayTarget // per hop
	retry          *time.Timer
	pingAnsweredAt atomic.Pointer[time.Time]
}

// gatewayTarget is a next hop with the means to probe it.
type gatewayTarget struct {
	netif.NextHop
	conn   *recordingProbeConn // nil if it cannot be opened
	source netip.Addr
	limit  arpLimit
}

func (p *gatewayProbe) hop() netif.NextHop { return p.hops[p.current] }

// hasHops reports whether p, which may be nil, probes the given hops.
func (p *gatewayProbe) hasHops(hops []netif.NextHop) bool {
	return p != nil && slices.EqualFunc(p.hops, hops, func(a, b netif.NextHop) bool {
		return a.Gateway == b.Gateway && a.Interface.Index == b.Interface.Index
	})
}

// poll records whether the last round was answered, and starts the next one if it is due. A probe that cannot be sent counts as
// unanswered. poll returns false if no gateway has ever answered and none can be probed.
func (p *gatewayProbe) poll() (hasVerdict bool) {
	if p.round == nil { // wait for the first reply, so that a new process does not report a silent gateway
		p.startRound()
		for p.round.canProbe() && !p.noteReplies(p.round.startedAt) && time.Since(p.round.startedAt) < pingTimeout {
			time.Sleep(time.Millisecond)
		}
	}
	startedAt := p.round.startedAt
	isAnswered := p.noteReplies(startedAt)
	if time.Since(startedAt) >= gatewayProbeInterval {
		if !isAnswered && !p.noteConfirmation(startedAt) {
			p.missedRounds++
			p.answers = p.answers && p.isLossy() && time.Since(p.answeredAt) < lossySilenceTimeout
		}
		p.startRound()
	}
	return p.round.canProbe() || !p.answeredAt.IsZero()
}

// noteReplies reports whether a hop has answered a probe, or the round's ping, since a time.
func (p *gatewayProbe) noteReplies(since time.Time) bool {
	for n := range p.hops {
		i := (p.current + n) % len(p.hops)
		if at := p.round.targets[i].lastReply().receivedAt; !at.Before(since) {
			p.noteAnswer(i, at)
			return true
		}
	}
	if at := p.round.pingAnsweredAt.Load(); at != nil && !at.Before(since) {
		p.noteAnswer(p.current, *at)
		return true
	}
	return false
}

// noteConfirmation reports whether the kernel has confirmed a hop since a time.
func (p *gatewayProbe) noteConfirmation(since time.Time) bool {
	for i, hop := range p.hops {
		if at := p.manager.kernel.NeighborConfirmedAt(hop.Interface, hop.Gateway); at.After(since.Add(neighborClockError)) {
			p.noteAnswer(i, at)
			return true
		}
	}
	return false
}

func (p *gatewayProbe) noteAnswer(hop int, at time.Time) {
	if p.missedRounds > 0 && p.missedRounds <= maxGapRounds {
		p.gaps = append(p.gaps[max(0, len(p.gaps)+1-lossyGapCount):], at)
	}
	p.missedRounds = 0
	p.current = hop
	p.answers = true
	if at.After(p.answeredAt) {
		p.answeredAt = at
	}
}

func (p *gatewayProbe) isLossy() bool {
	return len(p.gaps) == lossyGapCount && time.Since(p.gaps[0]) < lossyGapPeriod
}

// carriesTraffic reports whether something other than its replies to probes, such as TCP, has recently confirmed a hop.
func (p *gatewayProbe) carriesTraffic() bool {
	return p.round != nil && slices.ContainsFunc(p.round.targets, func(t gatewayTarget) bool {
		at := p.manager.kernel.NeighborConfirmedAt(t.Interface, t.Gateway)
		return at.After(t.lastReply().receivedAt.Add(neighborClockError)) && time.Since(at) < clientCheckInterval
	})
}

// startRound probes the hop that answered last, and schedules the retry.
func (p *gatewayProbe) startRound() {
	m := p.manager
	isFirst := p.round == nil
	round := &gatewayRound{}
	for _, hop := range p.hops {
		t := gatewayTarget{NextHop: hop}
		t.conn, _ = m.probeConnFor(hop.Interface, hop.Gateway.Is6()) // VIPState.Why reports the error
		if hop.Gateway.Is4() {                                       // a former address may belong to another machine by now
			t.source = arpSource(m.kernel.Networks(hop.Interface), hop.Gateway, p.isCloud)
			t.limit = m.arpLimitOn(hop.Interface.Index)
		}
		round.targets = append(round.targets, t)
	}
	round.startedAt = time.Now()
	p.round = round
	current := round.targets[p.current]
	isSilent := !p.answers && p.missedRounds > maxGapRounds
	current.solicit(!isSilent)
	others := slices.Concat(round.targets[p.current+1:], round.targets[:p.current])
	if isFirst {
		for _, t := range others {
			t.solicit(false)
		}
	}
	retried := others
	switch {
	case !isSilent:
		retried = append(others, current)
	case len(others) > 0: // ask them in turn, so that a lasting silence does not multiply the probes
		retried = others[p.missedRounds%len(others):][:1]
	}
	m.gatewayRetries.Add(1)
	round.retry = time.AfterFunc(gatewayRetryDelay, func() {
		defer m.gatewayRetries.Done()
		round.retryIfUnanswered(m.kernel, current, retried)
	})
}

// retryIfUnanswered probes the retried hops, and pings the current one. It runs without the manager's lock.
func (r *gatewayRound) retryIfUnanswered(kernel netif.Kernel, current gatewayTarget, retried []gatewayTarget) {
	isAnswered := slices.ContainsFunc(r.targets, func(t gatewayTarget) bool { return !t.lastReply().receivedAt.Before(r.startedAt) })
	if isAnswered || !r.canProbe() {
		return
	}
	for i, t := range retried {
		if i == 0 || (t.conn != nil && t.limit.allowsUrgent(t.conn)) {
			t.solicit(false)
		}
	}
	if kernel.Ping(current.Interface, current.Gateway, gatewayRetryDelay) {
		r.pingAnsweredAt.Store(new(time.Now()))
	}
}

// cancelRetry cancels the pending retry. p may be nil.
func (p *gatewayProbe) cancelRetry() {
	if p != nil && p.round != nil && p.round.retry.Stop() {
		p.manager.gatewayRetries.Done()
	}
}

func (r *gatewayRound) canProbe() bool {
	return slices.ContainsFunc(r.targets, func(t gatewayTarget) bool { return t.conn != nil })
}

func (t gatewayTarget) lastReply() receivedVIPMessage {
	if t.conn == nil {
		return receivedVIPMessage{}
	}
	return t.conn.lastReply(t.Gateway)
}

// solicit sends one probe. With prefersUnicast, it goes to the MAC address of the last reply, if there was one.
func (t gatewayTarget) solicit(prefersUnicast bool) {
	if t.conn == nil {
		return
	}
	mac, _ := net.ParseMAC(t.lastReply().mac) // nil until the first reply
	if !prefersUnicast {
		mac = nil
	}
	t.conn.sent.add(gatewayFrame)
	_ = t.conn.Solicit(t.Gateway, t.source, mac)
}

// arpSource returns the machine's address in the gateway's network, or else 0.0.0.0. Some clouds put the gateway outside the network,
// so there the first address will do. Elsewhere that could be a virtual IP, whose clients the requests would keep attracting.
func arpSource(networks []netip.Prefix, gateway netip.Addr, isCloud bool) netip.Addr {
	source := netip.IPv4Unspecified()
	for _, network := range networks {
		if network.Contains(gateway) {
			return network.Addr()
		}
		if isCloud && source.IsUnspecified() && network.Addr().Is4() {
			source = network.Addr()
		}
	}
	return source
}

// answersSince reports whether the link has worked since a recent time. If nothing shows that yet, it probes and waits briefly.
func (p *gatewayProbe) answersSince(since time.Time) bool {
	if !p.answers || p.round == nil || p.unconfirmedAt.After(since) {
		return false
	}
	hasProof := func() bool { return p.noteReplies(since) || !p.pingAnsweredAt.Before(since) }
	if p.isLossy() || hasProof() || p.noteConfirmation(since) {
		return true
	}
	answersPings := time.Since(p.pingAnsweredAt) < gatewaySilenceTimeout
	if answersPings && p.ping() { // this saves an ARP packet
		return true
	}
	p.round.targets[p.current].solicit(true)
	for end := time.Now().Add(pingTimeout); time.Now().Before(end); {
		time.Sleep(time.Millisecond)
		if hasProof() {
			return true
		}
	}
	p.unconfirmedAt = time.Now()
	return false
}

// answersPings reports whether the gateway has recently answered a ping, which unlike ARP must pass this machine's firewall.
func (p *gatewayProbe) answersPings() bool {
	if time.Since(p.pingedAt) >= rankPingInterval {
		p.ping()
	}
	return time.Since(p.pingAnsweredAt) < gatewaySilenceTimeout
}

func (p *gatewayProbe) ping() (isAnswered bool) {
	isAnswered = p.manager.kernel.Ping(p.hop().Interface, p.hop().Gateway, pingTimeout)
	p.pingedAt = time.Now()
	if isAnswered {
		p.pingAnsweredAt = p.pingedAt
	}
	return isAnswered
}

// isLongSilent reports whether the gateway has been silent for so long that all nodes would have noticed its failure.
func (p *gatewayProbe) isLongSilent() bool {
	return !p.answers && time.Since(p.answeredAt) > 2*gatewaySilenceTimeout
}
