package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/transport"
)

// recordKindMembership is the kind of the gossip records with the keys below.
const recordKindMembership = 20

const (
	keyLocality  = iota // the node's locality
	keyVoters           // its voterList
	keyRosterTag        // changes whenever its roster does
)

const (
	rpcRoster = "roster" // returns the node's roster

	membershipFile        = "membership.json"
	membershipFileVersion = 1
	membershipLoadTimeout = time.Second
)

// membership is what a node knows about the members beyond the node table, and the content of membershipFile.
type membership struct {
	Voters voterList `json:"voters"`
	Roster roster    `json:"roster"`
}

func (c *Cluster) currentMembership() membership {
	if m := c.membership.Load(); m != nil {
		return *m
	}
	return membership{}
}

// membershipSync keeps Cluster.membership up to date, and is its only writer.
type membershipSync struct {
	cluster    *Cluster
	file       *durable.File[membership]
	rosterTag  uint64
	mergedTags map[string]string // by node ID, the keyRosterTag of the roster that was merged last
}

// loadMembership reads membershipFile. The other nodes can replace it, so it is not among the Files whose failure is a problem.
func (c *Cluster) loadMembership() *membershipSync {
	dir := &durable.Dir{Host: c.startupResources.host, Path: c.DataDir(), Tasks: c.opts.Tasks}
	c.onStop("save the membership", func() error {
		dir.Close()
		return nil
	})
	var saved membership
	reader := durable.NewFile[membership](dir, membershipFile, membershipFileVersion) // not the writer, since Load may outlast the timeout
	err := durable.Run(c.opts.Tasks, "loading the membership", membershipLoadTimeout, func() (err error) {
		saved, err = reader.Load()
		return err
	})
	if err == nil {
		c.membership.CompareAndSwap(nil, &saved)
	} else {
		c.log.Logf(errorlog.Warn, 0, "cluster: cannot read which nodes were shut down or replaced: %v", err)
	}
	return &membershipSync{
		cluster:    c,
		file:       durable.NewFile[membership](dir, membershipFile, membershipFileVersion),
		rosterTag:  rand.Uint64(),
		mergedTags: map[string]string{},
	}
}

// run updates the membership periodically, and once more when ctx is done.
func (s *membershipSync) run(ctx context.Context) {
	for ctx.Err() == nil {
		s.update(ctx)
		tick.Await(ctx, statusInterval*time.Duration(1+s.cluster.NumKnownNodes()/gossip.LargeClusterThreshold))
	}
	s.update(ctx)
}

func (s *membershipSync) update(ctx context.Context) {
	c := s.cluster
	members := map[state.NodeID]state.Node{}
	c.State().EachNode(func(id state.NodeID, n state.Node) {
		if !n.Removed {
			members[id] = n
		}
	})
	isStarting := len(members) == 0 || c.isGossipDelayed.Load() || c.IsConverging()
	if isStarting || c.gossipStopped.Load() {
		return
	}
	now := time.Now()
	before := c.currentMembership()
	next := membership{Voters: c.newestVoters(), Roster: before.Roster.observe(members, c.Member, now)}
	s.publish(keyVoters, next.Voters.encode())
	if c.opts.Locality != nil {
		s.publish(keyLocality, []byte(c.opts.Locality()))
	}
	if !maps.Equal(next.Roster, before.Roster) {
		clear(s.mergedTags) // merge has skipped the members that were alive or unknown
	}
	leader, _ := c.Raft().Leader()
	if ctx.Err() == nil {
		s.mergeOthers(ctx, next.Roster, leader)
	}
	if leader == c.SelfID() {
		byAge := slices.SortedFunc(maps.Keys(members), func(a, b state.NodeID) int { return cmp.Compare(members[a].Joined, members[b].Joined) })
		next.Roster.recordJoins(now)
		next.Roster.recordReplacements(byAge, next.Voters.IDs, baseSizeFor(c.Config().Expect), now)
	}
	c.membership.Store(&next)
	hasRosterChanged := !maps.Equal(next.Roster, before.Roster)
	if hasRosterChanged {
		s.rosterTag++
	}
	if hasRosterChanged || !next.Voters.hasSameVoters(before.Voters) {
		s.file.Set(next)
		c.failover.OnViewChange()
	}
	s.publish(keyRosterTag, binary.BigEndian.AppendUint64(nil, s.rosterTag))
}

// mergeOthers merges the leader's roster into r if it has changed. The leader, and a node without one, takes those of its neighbors.
func (s *membershipSync) mergeOthers(ctx context.Context, r roster, leader state.NodeID) {
	c := s.cluster
	sources := []string{string(leader)}
	if leader == c.SelfID() || c.membershipRecord(string(leader), keyRosterTag) == nil {
		sources = c.Neighbors()
	}
	var changed, tags []string
	for _, id := range sources {
		if tag := string(c.membershipRecord(id, keyRosterTag)); tag != "" && tag != s.mergedTags[id] {
			changed = append(changed, id)
			tags = append(tags, tag)
		}
	}
	if changed == nil {
		return
	}
	for i, response := range c.callEach(ctx, changed, rpcRoster) {
		var other roster
		if response.Err == nil && transport.DecodeResponse(response.Value, &other) == nil {
			r.merge(other)
			s.mergedTags[changed[i]] = tags[i]
		}
	}
}

func (s *membershipSync) publish(key uint64, value []byte) {
	c := s.cluster
	value = value[:min(len(value), gossip.MaxRecordValueSize)]
	if !bytes.Equal(value, c.membershipRecord(string(c.SelfID()), key)) {
		_ = c.Gossip().PutRecord(recordKindMembership, key, value) // it fails only for oversized values
	}
}

// membershipRecord returns what a node has published under a key, or nil.
func (c *Cluster) membershipRecord(id string, key uint64) []byte {
	if g := c.Gossip(); g != nil {
		return g.GetRecord(id, recordKindMembership, key)
	}
	return nil
}

func (c *Cluster) localityOf(id state.NodeID) string {
	return string(c.membershipRecord(string(id), keyLocality))
}

// Localities returns the locality of each live node that has one, by ID.
func (c *Cluster) Localities() map[string]string {
	byID := map[string]string{}
	for _, m := range c.Members() {
		if locality := c.localityOf(state.NodeID(m.ID)); m.Alive && locality != "" {
			byID[m.ID] = locality
		}
	}
	return byID
}

// IsLocalityRecord reports whether a gossip record can change the result of Localities.
func IsLocalityRecord(r gossip.Record) bool {
	return r.Kind == recordKindMembership && r.Key == keyLocality
}

// Departure returns how a member has gone. It is zero for one that is alive.
func (c *Cluster) Departure(id state.NodeID) consensus.Departure {
	m, _ := c.Member(string(id))
	if m.Alive || id == c.SelfID() {
		return consensus.Departure{}
	}
	n, _ := c.State().Node(id)
	known := c.currentMembership()
	d := known.Roster[id].Departure.updated(n, m, time.Now())
	return consensus.Departure{
		Time:         time.UnixMilli(d.At),
		Stopped:      d.Stopped,
		HasSuccessor: d.ReplacedBy != "",
		Replaced:     d.ReplacedBy != "" && !slices.Contains(known.Voters.IDs, id),
	}
}
