package statesync

import (
	"context"
	"encoding/hex"

	"github.com/weir-lb/weir/gossip"
	"github.com/weir-lb/weir/node/cluster"
)

// Legacy nodes hash their configuration model instead of the directives, so this node cannot compute a hash that they can compare.
// They also remember what this node published before its upgrade, including any difference. To keep them from reporting drift, this
// node publishes zeros, which makes them compare again, and answers them with their own hashes.

// recordKindLegacyConfigHash is the gossip record, with key 0, whose first 8 bytes are a legacy node's configuration hash.
const recordKindLegacyConfigHash = gossip.MinCustomRecordKind

// legacyHashZeros is the value of that record on all other nodes.
const legacyHashZeros = "\x00\x00\x00\x00\x00\x00\x00\x00"

// RPCConfigFingerprint is the RPC method with which legacy nodes fetch a configuration fingerprint. Every version serves it, so it
// also tests whether a node responds.
const RPCConfigFingerprint = "config"

// legacyHashIn returns the ConfigHash of the legacy node that published r, or "" if r is another record.
func legacyHashIn(r gossip.Record) string {
	if r.Kind != recordKindLegacyConfigHash || len(r.Value) < 8 || string(r.Value) == legacyHashZeros {
		return ""
	}
	return hex.EncodeToString(r.Value[:8])
}

// ConfigHashFor returns the ConfigHash to report to node id.
func (f *Syncer) ConfigHashFor(id string) string {
	if hash := f.publishedHashOf(id).legacyHash; hash != "" {
		return hash
	}
	return f.ConfigHash()
}

// handleLegacyFingerprint serves RPCConfigFingerprint. An empty response makes a legacy node keep its last result and try again.
func (f *Syncer) handleLegacyFingerprint(ctx context.Context, body []byte) ([]byte, error) {
	caller := cluster.CallerID(ctx)
	isCallback := len(body) > 0 // two upgraded nodes that still take each other for legacy nodes must not call back forever
	if isCallback || f.publishedHashOf(caller).legacyHash == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.RPCTimeout/2)
	defer cancel()
	fingerprint, _ := f.cluster.Call(ctx, caller, RPCConfigFingerprint, []byte("callback")) // an error would make this node look unreachable
	return fingerprint, nil
}
