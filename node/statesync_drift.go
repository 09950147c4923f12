package node

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/lb/errorlog"
)

// kindConfig is the gossip record, with key 0, in which each node publishes its fingerprint sum.
const kindConfig = gossip.KindCustom

// drift tracks how other nodes' configurations differ from this node's.
type drift struct {
	own         fingerprint
	sums        map[string][]byte // kindConfig records, by node
	differences map[string]string // by node
	needsRetry  map[string]bool   // nodes whose fingerprint could not be fetched
}

// updateFingerprint publishes the fingerprint of a newly activated configuration and compares it with the other nodes'.
func (f *clusterSync) updateFingerprint(cfg *config.Config) {
	if f.cluster == nil {
		return
	}
	f.driftMu.Lock()
	f.drift.own = fingerprintOf(cfg)
	if running := f.cluster.resources.conf; running != nil { // a reload does not apply the cluster block
		f.drift.own.Cluster = sharedClusterLines(running)
	}
	f.driftMu.Unlock()
	f.publishConfig()
	f.compareAllConfigs()
}

// publishConfig publishes this node's kindConfig record.
func (f *clusterSync) publishConfig() {
	g := f.cluster.gossip.Load()
	if g == nil {
		return
	}
	f.driftMu.Lock()
	record := f.drift.own.record()
	f.driftMu.Unlock()
	if err := g.Put(kindConfig, 0, record); err != nil {
		f.log.Logf(errorlog.Error, 0, "cluster: %v", err)
	}
}

// configHash identifies the active configuration. It is equal on nodes that balance alike.
func (f *clusterSync) configHash() string {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return fmt.Sprintf("%016x", f.drift.own.sum())
}

// handleConfig serves rpcConfig.
func (f *clusterSync) handleConfig() ([]byte, error) {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return json.Marshal(f.drift.own)
}

// onRecords handles other nodes' kindConfig records.
func (f *clusterSync) onRecords(list []gossip.Record) {
	for _, r := range list {
		if r.Kind != kindConfig || len(r.Value) < 8 {
			continue
		}
		f.driftMu.Lock()
		f.drift.sums[r.Node] = bytes.Clone(r.Value)
		f.driftMu.Unlock()
		go f.compareConfig(r.Node)
	}
}

func (f *clusterSync) compareAllConfigs() {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	for id := range f.drift.sums {
		go f.compareConfig(id)
	}
}

// retryConfigComparisons repeats the comparisons that failed.
func (f *clusterSync) retryConfigComparisons() {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	for id := range f.drift.needsRetry {
		delete(f.drift.needsRetry, id)
		go f.compareConfig(id)
	}
}

// compareConfig compares a node's configuration with this node's and logs when the result changes.
func (f *clusterSync) compareConfig(id string) {
	f.driftMu.Lock()
	own, sum := f.drift.own, f.drift.sums[id]
	f.driftMu.Unlock()
	diff, err := "", error(nil)
	if !bytes.HasPrefix(own.record(), sum) {
		diff, err = f.fetchConfigDiff(id, &own)
	}
	f.driftMu.Lock()
	before := f.drift.differences[id]
	if err != nil {
		f.drift.needsRetry[id] = true // it may still be joining
		diff = before
	}
	f.drift.differences[id] = diff
	f.driftMu.Unlock()
	switch {
	case diff == before:
	case diff == "":
		f.log.Logf(errorlog.Notice, 0, "cluster: node %q has the configuration of this node again", f.cluster.nodeName(id))
	default:
		f.log.Logf(errorlog.Warn, 0, "cluster: the configuration of node %q differs from that of this node: %s", f.cluster.nodeName(id), diff)
	}
}

// fetchConfigDiff fetches a node's fingerprint and describes how it differs from own.
func (f *clusterSync) fetchConfigDiff(id string, own *fingerprint) (differs string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	text, err := f.cluster.callNode(ctx, id, rpcConfig, nil)
	if err != nil {
		return "", err
	}
	var other fingerprint
	if err := json.Unmarshal(text, &other); err != nil {
		return "", err
	}
	return own.differences(&other), nil
}

// configDiffs returns the configuration differences of other nodes, by node ID.
func (f *clusterSync) configDiffs() map[string]string {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	out := map[string]string{}
	for id, diff := range f.drift.differences {
		if diff != "" {
			out[id] = diff
		}
	}
	return out
}
