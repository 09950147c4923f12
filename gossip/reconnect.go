package gossip

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// reconnectInterval is the time between two rounds of pings to dead members. It grows with the cluster, where it is
	// enough that any node finds them.
	reconnectInterval = 250 * time.Millisecond
	// reconnectPings is how many dead members are pinged in one round.
	reconnectPings = 3
	// reconnectByTCP is the time between two attempts to join a dead member without a ping, for networks that drop UDP.
	reconnectByTCP = 5 * time.Second
)

// reconnectLoop rejoins dead members as soon as they respond, until Close. memberlist does not probe them, so the sides
// of a partition would stay apart until JoinLoop tries again.
func (g *Gossip) reconnectLoop() {
	lastTCP := time.Now()
	for {
		select {
		case <-time.After(reconnectInterval * time.Duration(1+len(g.members.others())/5)):
		case <-g.ctx.Done():
			return
		}
		dead := g.unreachable()
		rand.Shuffle(len(dead), func(i, j int) { dead[i], dead[j] = dead[j], dead[i] })
		if len(dead) == 0 {
			lastTCP = time.Now()
		} else if time.Since(lastTCP) > reconnectByTCP {
			lastTCP = time.Now()
			g.spawn(func() { _, _ = g.Join(g.ctx, []string{dead[0].Addr}) }) // it is tried again
		}
		var pings sync.WaitGroup
		for _, m := range dead[:min(len(dead), reconnectPings)] {
			pings.Go(func() { g.rejoin(&m) })
		}
		pings.Wait()
	}
}

// unreachable returns the nodes that may be members and are not alive.
func (g *Gossip) unreachable() []Member {
	list := g.members.all()
	if g.o.Expected != nil {
		for id, addr := range g.o.Expected() {
			if !slices.ContainsFunc(list, func(m Member) bool { return m.ID == id }) {
				list = append(list, Member{ID: id, Addr: addr})
			}
		}
	}
	return slices.DeleteFunc(list, func(m Member) bool { return m.Alive || g.o.Admit != nil && g.o.Admit(m) != nil })
}

// rejoin exchanges member lists with a dead member if it responds to a ping.
func (g *Gossip) rejoin(m *Member) {
	addr, err := netip.ParseAddrPort(m.Addr)
	if err == nil {
		_, err = g.list.Ping(m.ID, net.UDPAddrFromAddrPort(addr))
	}
	ctx, cancel := context.WithTimeout(g.ctx, time.Second)
	defer cancel()
	// In the first exchange each side learns that it is considered dead, and refutes that. The second carries the
	// refutation.
	for i := 0; i < 2 && err == nil; i++ {
		_, err = g.Join(ctx, []string{m.Addr})
	}
}
