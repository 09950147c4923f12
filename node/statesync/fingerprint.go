package statesync

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/internal/stablehash"
)

// configFingerprint holds the hashes that nodes exchange to detect configuration drift.
type configFingerprint struct {
	Version int `json:"version"` // config.FingerprintVersion; 0 until a configuration is active
	config.Fingerprint
	Cluster map[string]uint64 `json:"cluster"` // hash of each line of the cluster block that must be equal on all nodes
}

// fingerprintOf returns the fingerprint of cfg on a node that runs with the given cluster block.
func fingerprintOf(cfg *config.Config, cluster *config.Cluster) configFingerprint {
	f := configFingerprint{Version: config.FingerprintVersion, Fingerprint: cfg.Fingerprint(), Cluster: hashSharedClusterDirectives(cluster)}
	if cfg.Own != nil { // nodes that use shared_config differ only during a rollout, or in their local files
		f.Fingerprint = config.Fingerprint{HTTP: stablehash.Strings("shared_config")}
	}
	return f
}

// hashSharedClusterDirectives returns the hashes of the cluster block lines that must be equal on all nodes, keyed by the start
// of the line. Interface names, programs and a node's own addresses may differ.
func hashSharedClusterDirectives(c *config.Cluster) map[string]uint64 {
	lines := map[string]uint64{}
	for _, v := range c.Addresses {
		params := []string{v.Prefix.String(), v.Prefer, v.Gateway.String()}
		if v.Cloud {
			params = append(params, "cloud")
		}
		lines["address "+v.Addr().String()] = stablehash.Strings(params...)
	}
	if c.DNS != nil {
		lines["dns"] = stablehash.Strings(c.DNS.Zone)
	}
	return lines
}

// combinedHash returns one hash of the http and stream blocks.
func (f *configFingerprint) combinedHash() uint64 {
	return stablehash.Values(f.HTTP, f.Stream, combineHashes(f.Upstreams))
}

func combineHashes(hashes map[string]uint64) uint64 {
	var values []any
	for _, name := range slices.Sorted(maps.Keys(hashes)) {
		values = append(values, name, hashes[name])
	}
	return stablehash.Values(values...)
}

// gossipRecordValue returns the value of this node's recordKindConfigHash record.
func (f *configFingerprint) gossipRecordValue() []byte {
	value := binary.BigEndian.AppendUint64([]byte{byte(f.Version)}, f.combinedHash())
	return binary.BigEndian.AppendUint64(value, combineHashes(f.Cluster))
}

// differingKeys returns the sorted keys that are missing in one map or have different values.
func differingKeys(a, b map[string]uint64) (keys []string) {
	for key, sum := range a {
		if other, ok := b[key]; !ok || other != sum {
			keys = append(keys, key)
		}
	}
	for key := range b {
		if _, ok := a[key]; !ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// describeDifferences describes how two fingerprints differ, or returns "".
func (f *configFingerprint) describeDifferences(o *configFingerprint) string {
	var parts []string
	if lines := differingKeys(f.Cluster, o.Cluster); lines != nil {
		parts = append(parts, `"`+strings.Join(lines, `", "`)+`" in the cluster block (changing it requires a restart or an upgrade)`)
	}
	if what := f.describeHTTPAndStreamDiff(o); what != "" {
		parts = append(parts, what)
	}
	return strings.Join(parts, "; ")
}

// describeHTTPAndStreamDiff describes how the http and stream blocks differ, or returns "".
func (f *configFingerprint) describeHTTPAndStreamDiff(o *configFingerprint) string {
	switch names := differingKeys(f.Upstreams, o.Upstreams); {
	case len(names) == 1:
		return fmt.Sprintf("upstream %q", names[0])
	case len(names) > 1:
		return fmt.Sprintf("upstreams %q", names)
	case f.HTTP != o.HTTP:
		return "the http block, outside the upstream blocks"
	case f.Stream != o.Stream:
		return "the stream block, outside the upstream blocks"
	}
	return ""
}
