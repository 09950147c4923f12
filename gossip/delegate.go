package gossip

import (
	"bytes"
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. They run under its locks or in its receive loop, so they must not block.
type delegate struct{ g *Gossip }

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte { return d.g.meta.Load().encode() }

// NotifyMsg implements memberlist.Delegate.
func (d delegate) NotifyMsg(packet []byte) {
	select {
	case d.g.inbox <- bytes.Clone(packet):
	default:
		d.g.counts.dropped.Add(1)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.g.broadcasts.piggyback(overhead, limit)
}

// LocalState implements memberlist.Delegate. It returns nil because tables are synced over Options.Stream.
func (d delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d delegate) MergeRemoteState([]byte, bool) {}

// AckPayload implements memberlist.PingDelegate.
func (d delegate) AckPayload() []byte { return d.g.ackPayload().encode() }

// NotifyPingComplete implements memberlist.PingDelegate.
func (d delegate) NotifyPingComplete(n *memberlist.Node, _ time.Duration, payload []byte) {
	id, err := parseID(n.Name)
	if err != nil {
		return
	}
	ack, err := decodeAck(payload)
	if err != nil {
		if len(payload) > 0 {
			d.g.logger.reject(&d.g.counts.malformed, n.Name, "a malformed acknowledgement")
		}
		return
	}
	d.g.onAck(id, ack)
}

// NotifyAlive implements memberlist.AliveDelegate.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	if n.Name == d.g.o.ID {
		return nil
	}
	m, err := d.parseMember(n)
	if err == nil && d.g.o.Allow != nil && !isAllowed(d.g.o.Allow, m.Addr) {
		err = errAddrNotAllowed
	}
	if err == nil && d.g.o.Admit != nil {
		err = d.g.o.Admit(m)
	}
	if err != nil {
		d.g.logger.reject(&d.g.counts.unknown, n.Address(), fmt.Sprintf("node %s is not admitted: %s", n.Name, err))
	}
	return err
}

func (d delegate) parseMember(n *memberlist.Node) (Member, error) {
	m := Member{ID: n.Name, Addr: n.Address(), Alive: true}
	if _, err := parseID(n.Name); err != nil {
		return m, err
	}
	var err error
	m.Meta, err = decodeMeta(n.Meta)
	return m, err
}

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(n *memberlist.Node) {
	m, err := d.parseMember(n)
	if err != nil {
		return // NotifyAlive has rejected it
	}
	id, _ := parseID(n.Name)
	d.g.onMemberAlive(id, m)
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.NotifyJoin(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	if id, err := parseID(n.Name); err == nil {
		d.g.onMemberDead(id)
	}
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (d delegate) NotifyConflict(known, other *memberlist.Node) {
	d.g.logger.reject(&d.g.counts.unknown, other.Address(), fmt.Sprintf("it claims to be node %s, which is alive at %s", known.Name, known.Address()))
}

// onMemberAlive records a member that has joined or changed.
func (g *Gossip) onMemberAlive(id nodeID, m Member) {
	if prevBoot := g.members.markAlive(id, m.Addr, m.Meta); prevBoot != 0 {
		g.table.forget(id, m.Boot)
		if prevBoot > m.Boot {
			g.logger.logLimited("warn", "back"+m.ID, fmt.Sprintf(
				"gossip: node %s is in run %d after its run %d: has its data folder been put back to an earlier state?", m.ID, m.Boot, prevBoot))
		}
	}
	g.membersChanged()
}

// onMemberDead records that a member has died or left, and drops its records. They are pulled again if it returns.
func (g *Gossip) onMemberDead(id nodeID) {
	if id == g.self {
		return
	}
	g.members.markDead(id)
	g.table.forget(id, 0)
	g.membersChanged()
}

func (g *Gossip) membersChanged() {
	g.broadcasts.setNodes(1 + len(g.members.others()))
	g.dispatcher.queueMembers()
}
