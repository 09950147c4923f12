package statesync

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/cluster"
)

// recordKindConfigHash is the gossip record, with key 0, in which each node publishes the hash of its configuration.
// The kind gossip.MinCustomRecordKind is retired and must not be reused, and package poolsync has the one after it.
const recordKindConfigHash = gossip.MinCustomRecordKind + 2

// rpcDirectiveHashes is the RPC method that returns a node's configFingerprint.
const rpcDirectiveHashes = "config-directives"

// configDrift tracks how other nodes' configurations differ from this node's.
type configDrift struct {
	localFingerprint       configFingerprint
	localRecord            []byte                   // localFingerprint as published in gossip; nil until a configuration is active
	publishedByNode        map[string]publishedHash // by the ID of each other node
	diffsByNode            map[string]string        // description of the differences, by node ID
	fingerprintFetchFailed map[string]bool          // nodes whose configuration hashes could not be fetched

	configuredAt       time.Time // when localRecord was first set
	awaitsFirstVersion bool      // see Syncer.AwaitsFirstVersion
	acceptsOtherSites  bool      // see Syncer.AcceptOtherSites
}

// publishedHash is the latest configuration hash that a node has published.
type publishedHash struct {
	bootCount uint64
	value     []byte // of the recordKindConfigHash record
}

// isComparable reports whether the node computes its hash as this node does.
func (p publishedHash) isComparable() bool {
	return len(p.value) > 0 && p.value[0] == config.FingerprintVersion
}

// updateFingerprint publishes the hashes of a newly activated configuration and compares them with the other nodes', to
// detect configuration drift.
func (f *Syncer) updateFingerprint(cfg *config.Config) {
	if !f.isClustered() || f.cluster.IsWitness() {
		return
	}
	own := fingerprintOf(cfg, f.cluster.Config()) // use the cluster block from startup; a reload does not change it
	record := own.gossipRecordValue()
	f.setLocalFingerprint(own, record, cfg.Shared != nil && cfg.Own == nil)
	if g := f.cluster.Gossip(); g != nil {
		_ = g.PutRecord(recordKindConfigHash, 0, record) // PutRecord fails only for oversized values
	}
}

func (f *Syncer) setLocalFingerprint(own configFingerprint, record []byte, awaitsFirstVersion bool) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	f.configDrift.localFingerprint = own
	f.configDrift.localRecord = record
	f.configDrift.awaitsFirstVersion = awaitsFirstVersion
	if f.configDrift.configuredAt.IsZero() {
		f.configDrift.configuredAt = time.Now()
	}
	for id := range f.configDrift.publishedByNode {
		f.startConfigComparison(id)
	}
}

func (f *Syncer) localFingerprint() configFingerprint {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return f.configDrift.localFingerprint
}

func (f *Syncer) publishedHashOf(id string) publishedHash {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return f.configDrift.publishedByNode[id]
}

// ConfigHash identifies the active configuration. It is equal on nodes with the same load balancing configuration.
func (f *Syncer) ConfigHash() string {
	own := f.localFingerprint()
	return fmt.Sprintf("%016x", own.combinedHash())
}

// ComparableConfigHash returns hash, the ConfigHash that node id has reported. If that node computes hashes differently, it returns
// this node's instead, so that the node is not shown as different.
func (f *Syncer) ComparableConfigHash(id, hash string) string {
	if f.publishedHashOf(id).isComparable() {
		return hash
	}
	return f.ConfigHash()
}

// handleDirectiveHashes serves rpcDirectiveHashes.
func (f *Syncer) handleDirectiveHashes(context.Context, []byte) ([]byte, error) {
	return json.Marshal(f.localFingerprint())
}

// onGossipRecords handles the configuration hashes that other nodes publish in gossip.
func (f *Syncer) onGossipRecords(list []gossip.Record) {
	for _, r := range list {
		if cluster.IsLocalityRecord(r) {
			notify(f.liveNodes.wakeup)
			continue
		}
		f.driftMu.Lock()
		stored := f.configDrift.storeRecord(r)
		f.driftMu.Unlock()
		if stored {
			f.startConfigComparison(r.OriginNode)
		}
	}
}

// storeRecord stores r if it is a configuration hash, and reports whether it did. It ignores a record of a node's previous
// process, which may have run another version.
func (d *configDrift) storeRecord(r gossip.Record) bool {
	if r.Kind != recordKindConfigHash || len(r.Value) == 0 || r.BootCount < d.publishedByNode[r.OriginNode].bootCount {
		return false
	}
	d.publishedByNode[r.OriginNode] = publishedHash{bootCount: r.BootCount, value: bytes.Clone(r.Value)}
	return true
}

// retryConfigComparisons repeats the comparisons that failed, after forgetting the nodes that were removed.
func (f *Syncer) retryConfigComparisons() {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	s := f.cluster.State()
	for id := range f.configDrift.publishedByNode {
		if n, _ := s.Node(state.NodeID(id)); n.Removed {
			delete(f.configDrift.publishedByNode, id)
			delete(f.configDrift.fingerprintFetchFailed, id)
		}
	}
	for id := range f.configDrift.fingerprintFetchFailed {
		delete(f.configDrift.fingerprintFetchFailed, id)
		f.startConfigComparison(id)
	}
}

func (f *Syncer) startConfigComparison(id string) {
	go f.cluster.Tasks().Do("configuration comparison", func() { f.compareConfig(id) })
}

// configComparison holds what a comparison with another node started from.
type configComparison struct {
	own       configFingerprint
	ownRecord []byte
	other     publishedHash
}

func (f *Syncer) newConfigComparison(id string) configComparison {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	d := &f.configDrift
	return configComparison{own: d.localFingerprint, ownRecord: d.localRecord, other: d.publishedByNode[id]}
}

// HasSameConfig reports whether the last configuration that a node has published is the active one of this node.
func (f *Syncer) HasSameConfig(id string) bool {
	c := f.newConfigComparison(id)
	return c.other.isComparable() && bytes.Equal(c.ownRecord, c.other.value)
}

// compareConfig compares a node's configuration with this node's and logs when the result changes.
func (f *Syncer) compareConfig(id string) {
	c := f.newConfigComparison(id)
	if c.ownRecord == nil {
		return
	}
	var diff string
	var err error
	if c.other.isComparable() && !bytes.Equal(c.ownRecord, c.other.value) {
		diff, err = f.fetchConfigDiff(id, &c.own)
	}
	if !f.recordConfigDiff(id, &c, diff, err) {
		return
	}
	name := f.cluster.NodeName(id)
	switch {
	case !c.other.isComparable():
		f.log.Logf(errorlog.Notice, 0, "cluster: the configuration of node %q is no longer compared, because it runs another version", name)
	case diff == "":
		f.log.Logf(errorlog.Notice, 0, "cluster: the configuration of node %q matches this node's again", name)
	default:
		f.log.Logf(errorlog.Warn, 0, "cluster: the configuration of node %q differs from this node's: %s", name, diff)
	}
}

// recordConfigDiff stores the outcome of a comparison with node id, and reports whether the differences have changed.
func (f *Syncer) recordConfigDiff(id string, c *configComparison, diff string, err error) bool {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	d := &f.configDrift
	if !bytes.Equal(c.ownRecord, d.localRecord) || !bytes.Equal(c.other.value, d.publishedByNode[id].value) {
		return false // the change has started another comparison
	}
	if err != nil {
		d.fingerprintFetchFailed[id] = true // retry later: the other node may still be joining
		return false
	}
	before := d.diffsByNode[id]
	d.diffsByNode[id] = diff
	return diff != before
}

// fetchConfigDiff fetches node id's configuration hashes and describes how they differ from own, which are this node's.
func (f *Syncer) fetchConfigDiff(id string, own *configFingerprint) (differs string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	text, err := f.cluster.Call(ctx, id, rpcDirectiveHashes, nil)
	if err != nil {
		return "", err
	}
	var other configFingerprint
	if err := json.Unmarshal(text, &other); err != nil {
		return "", err
	}
	if other.Version != own.Version { // the node has restarted since it published its hash
		return "", fmt.Errorf("the fingerprint has version %d, not %d", other.Version, own.Version)
	}
	return own.describeDifferences(&other), nil
}

// ConfigDiffs returns the configuration differences of other nodes, by node ID. It forgets nodes that were removed, or have become
// witnesses.
func (f *Syncer) ConfigDiffs() map[string]string {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	maps.DeleteFunc(f.configDrift.diffsByNode, func(id, diff string) bool {
		n, _ := f.cluster.State().Node(state.NodeID(id))
		return diff == "" || n.Removed || f.cluster.IsWitnessNode(id)
	})
	return maps.Clone(f.configDrift.diffsByNode)
}
