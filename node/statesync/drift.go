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
)

// recordKindConfigHash is the gossip record, with key 0, in which each node publishes the hash of its configuration.
const recordKindConfigHash = gossip.MinCustomRecordKind

// configDrift tracks how other nodes' configurations differ from this node's.
type configDrift struct {
	localFingerprint       configFingerprint
	configHashByNode       map[string][]byte // each other node's configuration hash, as published in gossip
	diffsByNode            map[string]string // description of the differences, by node ID
	fingerprintFetchFailed map[string]bool   // nodes whose configuration hashes could not be fetched
}

// RPCConfigFingerprint is the RPC method that returns a node's configuration fingerprint. Every version serves it.
const RPCConfigFingerprint = "config"

// updateFingerprint publishes the hashes of a newly activated configuration and compares them with the other nodes', to
// detect configuration drift.
func (f *Syncer) updateFingerprint(cfg *config.Config) {
	if !f.isClustered() {
		return
	}
	own := fingerprintOf(cfg)
	own.Cluster = hashSharedClusterDirectives(f.cluster.Config()) // use the cluster block from startup; a reload does not change it
	f.setLocalFingerprint(own)
	f.putGossipRecord(recordKindConfigHash, 0, own.gossipRecordValue())
}

func (f *Syncer) setLocalFingerprint(own configFingerprint) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	f.configDrift.localFingerprint = own
	for id := range f.configDrift.configHashByNode {
		f.startConfigComparison(id)
	}
}

// ConfigHash identifies the active configuration. It is equal on nodes with the same load balancing configuration.
func (f *Syncer) ConfigHash() string {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return fmt.Sprintf("%016x", f.configDrift.localFingerprint.combinedHash())
}

// handleFingerprintRPC serves RPCConfig.
func (f *Syncer) handleFingerprintRPC(context.Context, []byte) ([]byte, error) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return json.Marshal(f.configDrift.localFingerprint)
}

// onGossipRecords handles the configuration hashes that other nodes publish in gossip.
func (f *Syncer) onGossipRecords(list []gossip.Record) {
	for _, r := range list {
		if r.Kind != recordKindConfigHash || len(r.Value) < 8 {
			continue
		}
		f.setConfigHash(r.OriginNode, bytes.Clone(r.Value))
		f.startConfigComparison(r.OriginNode)
	}
}

func (f *Syncer) setConfigHash(id string, hash []byte) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	f.configDrift.configHashByNode[id] = hash
}

// configHashes returns this node's fingerprint and the hash that node id has published.
func (f *Syncer) configHashes(id string) (own configFingerprint, other []byte) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return f.configDrift.localFingerprint, f.configDrift.configHashByNode[id]
}

// retryConfigComparisons repeats the comparisons that failed.
func (f *Syncer) retryConfigComparisons() {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	for id := range f.configDrift.fingerprintFetchFailed {
		delete(f.configDrift.fingerprintFetchFailed, id)
		f.startConfigComparison(id)
	}
}

func (f *Syncer) startConfigComparison(id string) {
	go f.cluster.Tasks().Do("configuration comparison", func() { f.compareConfig(id) })
}

// compareConfig compares a node's configuration with this node's and logs when the result changes.
func (f *Syncer) compareConfig(id string) {
	own, sum := f.configHashes(id)
	diff := ""
	var err error
	if !bytes.HasPrefix(own.gossipRecordValue(), sum) {
		diff, err = f.fetchConfigDiff(id, &own)
	}
	changed := f.recordConfigDiff(id, diff, err)
	switch {
	case !changed:
	case diff == "":
		f.log.Logf(errorlog.Notice, 0, "cluster: the configuration of node %q matches this node's again", f.cluster.NodeName(id))
	default:
		f.log.Logf(errorlog.Warn, 0, "cluster: the configuration of node %q differs from this node's: %s", f.cluster.NodeName(id), diff)
	}
}

// recordConfigDiff stores the outcome of a comparison with node id, and reports whether the differences have changed.
func (f *Syncer) recordConfigDiff(id, diff string, err error) bool {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	if err != nil {
		f.configDrift.fingerprintFetchFailed[id] = true // retry later: the other node may still be joining
		return false
	}
	before := f.configDrift.diffsByNode[id]
	f.configDrift.diffsByNode[id] = diff
	return diff != before
}

// fetchConfigDiff fetches node id's configuration hashes and describes how they differ from own, which are this node's.
func (f *Syncer) fetchConfigDiff(id string, own *configFingerprint) (differs string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	text, err := f.cluster.Call(ctx, id, RPCConfigFingerprint, nil)
	if err != nil {
		return "", err
	}
	var other configFingerprint
	if err := json.Unmarshal(text, &other); err != nil {
		return "", err
	}
	return own.describeDifferences(&other), nil
}

// ConfigDiffs returns the configuration differences of other nodes, by node ID. It forgets nodes that were removed.
func (f *Syncer) ConfigDiffs() map[string]string {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	maps.DeleteFunc(f.configDrift.diffsByNode, func(id, diff string) bool {
		n, _ := f.cluster.State().Node(state.NodeID(id))
		return diff == "" || n.Removed
	})
	return maps.Clone(f.configDrift.diffsByNode)
}
