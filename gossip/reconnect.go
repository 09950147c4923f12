package gossip

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/internal/tick"
)

const (
	// reconnectInterval is the base time between two rounds of pings to dead members. The actual interval grows with
	// the cluster size, because only one node needs to find a dead member.
	reconnectInterval = 250 * time.Millisecond
	// maxReconnectPingsPerRound is how many dead members are pinged in one round. A large cluster has enough nodes to ping one each.
	maxReconnectPingsPerRound = 3
	// maxReconnectingNodes is about how many nodes take part in a round, for each dead member.
	maxReconnectingNodes = 8
	// tcpReconnectInterval is the time between two attempts to join a dead member without a ping, for networks that drop UDP.
	tcpReconnectInterval = 5 * time.Second
)

// reconnectLoop rejoins dead members as soon as they respond, until Close. memberlist does not probe dead members, so
// after a network partition heals, the nodes would otherwise stay separated until JoinLoop tries again.
func (g *Gossip) reconnectLoop() {
	lastTCP := time.Now()
	for tick.Await(g.ctx, reconnectInterval*time.Duration(1+(g.pacedSize()-1)/5)) {
		g.forgetRejectedMembers()
		dead := g.unreachableMembers()
		// With few dead members in a large cluster, most nodes skip the round. A member that is only overloaded could not answer them all.
		if len(dead) > 0 && rand.IntN(g.members.size()) >= maxReconnectingNodes*len(dead) {
			continue
		}
		rand.Shuffle(len(dead), func(i, j int) { dead[i], dead[j] = dead[j], dead[i] })
		if len(dead) == 0 {
			lastTCP = time.Now()
		} else if time.Since(lastTCP) > tcpReconnectInterval {
			lastTCP = time.Now()
			g.startGoroutine("gossip join", func() { _, _ = g.Join(g.ctx, []string{dead[0].Addr}) }) // a failed join is retried in a later round
		}
		var pings task.Group
		count := min(len(dead), maxReconnectPingsPerRound)
		if g.memberlist().isLarge {
			count = min(count, 1)
		}
		for i, m := range dead[:count] {
			// memberlist adds its broadcasts to a ping, and sends each only four times. Live members must get their turn in between.
			if i > 0 && !tick.Sleep(g.ctx, gossipInterval) {
				break
			}
			pings.Go(func() { g.rejoin(&m) })
		}
		pings.Wait()
	}
}

// unreachableMembers returns the known or expected members that are not alive, except those that AdmitMember rejects.
func (g *Gossip) unreachableMembers() []Member {
	list := g.members.all()
	if g.opts.ExpectedMembers != nil {
		for id, addr := range g.opts.ExpectedMembers() {
			if _, known := g.Member(id); !known {
				list = append(list, Member{ID: id, Addr: addr})
			}
		}
	}
	return slices.DeleteFunc(list, func(m Member) bool { return m.Alive || (g.opts.AdmitMember != nil && g.opts.AdmitMember(m) != nil) })
}

// rejectedMemberTTL is how long a dead member that AdmitMember rejects stays known.
const rejectedMemberTTL = time.Minute

// forgetRejectedMembers drops the dead members that cannot return, such as removed nodes.
func (g *Gossip) forgetRejectedMembers() {
	if g.opts.AdmitMember == nil {
		return
	}
	for _, m := range g.members.deadBefore(time.Now().Add(-rejectedMemberTTL)) {
		if g.opts.AdmitMember(m) != nil {
			g.members.dropIfDead(m.ID)
		}
	}
}

// rejoin exchanges member lists with a dead member if it responds to a ping.
func (g *Gossip) rejoin(m *Member) {
	err := g.ping(m)
	ctx, cancel := context.WithTimeout(g.ctx, time.Second)
	defer cancel()
	// Member lists must be exchanged twice: in the first exchange, each node learns that the other considers it dead
	// and refutes that; the second delivers the refutation.
	for i := 0; i < 2 && err == nil; i++ {
		_, err = g.Join(ctx, []string{m.Addr})
	}
}

// ping waits for a member to answer one packet, for at most the failure detector's probe timeout.
func (g *Gossip) ping(m *Member) error {
	addr, err := netip.ParseAddrPort(m.Addr)
	if err != nil {
		return err
	}
	_, err = g.memberlist().Ping(m.ID, net.UDPAddrFromAddrPort(addr))
	return err
}
