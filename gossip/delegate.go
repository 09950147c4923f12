package gossip

import (
	"bytes"
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. They run under its locks or in its receive loop, so they must not block.
type delegate struct {
	g        *Gossip
	detector *detector // the caller
}

// delegateTaskName identifies the callbacks to the supervisor. They recover their own panics, because memberlist does not.
const delegateTaskName = "gossip membership"

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	return d.g.localMeta.Load().encode()
}

// NotifyMsg implements memberlist.Delegate.
func (d delegate) NotifyMsg(packet []byte) {
	select {
	case d.g.receivedPackets <- bytes.Clone(packet):
	default:
		d.g.counters.droppedPackets.Add(1)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	return d.g.broadcasts.piggybackMessages(overhead, limit)
}

// LocalState implements memberlist.Delegate. It returns nil because gossip records are synced over Options.Stream
// instead.
func (d delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d delegate) MergeRemoteState([]byte, bool) {}

// AckPayload implements memberlist.PingDelegate.
func (d delegate) AckPayload() []byte {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	return d.g.ackPayload().encode()
}

// NotifyPingComplete implements memberlist.PingDelegate.
func (d delegate) NotifyPingComplete(n *memberlist.Node, rtt time.Duration, payload []byte) {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	defer d.g.pauseIfCongested(d.detector, rtt)
	id, err := parseID(n.Name)
	if err != nil {
		return
	}
	ack, err := decodeAck(payload)
	if err != nil {
		if len(payload) > 0 {
			d.g.logger.logRejection(&d.g.counters.malformedMessages, n.Name, "malformed ping ack")
		}
		return
	}
	d.g.onPingAck(id, ack)
	d.g.repairMemberMeta(id, n.Meta, ack)
}

// NotifyAlive implements memberlist.AliveDelegate.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	return d.g.opts.Tasks.Run(delegateTaskName, func() error { return d.admit(n) })
}

// admit returns an error if n may not be a member.
func (d delegate) admit(n *memberlist.Node) error {
	if n.Name == d.g.opts.ID {
		return nil
	}
	m, err := d.parseMember(n)
	if err == nil && d.g.opts.AllowAddr != nil && !isAllowed(d.g.opts.AllowAddr, m.Addr) {
		err = errAddrNotAllowed
	}
	if err == nil && d.g.opts.AdmitMember != nil {
		err = d.g.opts.AdmitMember(m)
	}
	if err != nil {
		d.g.logger.logRejection(&d.g.counters.unknownSender, n.Address(), fmt.Sprintf("node %s was denied membership: %s", n.Name, err))
	}
	return err
}

func (d delegate) parseMember(n *memberlist.Node) (Member, error) {
	m := Member{ID: n.Name, Addr: n.Address(), Alive: true}
	if _, err := parseID(n.Name); err != nil {
		return m, err
	}
	var err error
	m.NodeMeta, err = decodeMeta(n.Meta)
	return m, err
}

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(n *memberlist.Node) {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	m, err := d.parseMember(n)
	if err != nil {
		return // NotifyAlive has already rejected this node
	}
	if d.detector.transport.isShutDown() {
		return
	}
	id, _ := parseID(n.Name)
	d.detector.congestion.countChange()
	d.detector.announceMu.Lock()
	defer d.detector.announceMu.Unlock()
	d.detector.announced.Store(id, true)
	d.g.onMemberAlive(id, m)
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.NotifyJoin(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	// The suspicion timers of a detector outlive it.
	if id, err := parseID(n.Name); err == nil && !d.detector.transport.isShutDown() {
		d.g.onFailure(d.detector, id)
	}
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (d delegate) NotifyConflict(known, other *memberlist.Node) {
	defer d.g.opts.Tasks.Recover(delegateTaskName)
	d.g.logger.logRejection(&d.g.counters.unknownSender, other.Address(),
		fmt.Sprintf("duplicate node ID: node %s is already running at %s", known.Name, known.Address()))
}

// onMemberAlive records a member that has joined or changed.
func (g *Gossip) onMemberAlive(id nodeID, m Member) {
	if prevBoot := g.members.markAlive(id, m.Addr, m.NodeMeta); prevBoot != 0 {
		g.table.dropNodeRecords(id, m.Boot)
		if prevBoot > m.Boot {
			g.logger.logThrottled("warn", "back"+m.ID, fmt.Sprintf(
				"gossip: boot number of node %s went back to %d from %d; check whether its data directory was restored from an old copy",
				m.ID, m.Boot, prevBoot))
		}
	}
	g.membersChanged()
}

// onMemberDead records that a member has died or left, and drops its records. They are pulled again if it returns.
func (g *Gossip) onMemberDead(id nodeID) {
	if id == g.selfID {
		return
	}
	g.members.markDead(id)
	g.table.dropNodeRecords(id, 0)
	g.membersChanged()
}

func (g *Gossip) membersChanged() {
	size := g.members.size()
	g.broadcasts.setClusterSize(size)
	if size > 1 && g.firstContact.Load() == nil {
		g.firstContact.Store(new(time.Now()))
	}
	if size > LargeClusterThreshold {
		g.ExpectLargeCluster()
	}
	g.dispatcher.queueMembersEvent()
}
