package statesync

import (
	"bytes"
	"math"
	"time"

	"github.com/weir-lb/weir/consensus/state"
)

const (
	// sitesHashEnd is where the hash of the http and stream blocks ends in a recordKindConfigHash record.
	sitesHashEnd = 1 + 8
	// memberDiscoveryTime is how long after its first configuration a node may not have found a live member in gossip.
	memberDiscoveryTime = 5 * time.Second
)

// AwaitsFirstVersion reports whether this node has "shared_config", but still serves the http and stream blocks of its own file.
func (f *Syncer) AwaitsFirstVersion() bool {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	return f.configDrift.awaitsFirstVersion
}

// AcceptOtherSites lets this node take its share of the virtual IPs whatever its sites are, as releases before 0.3.0 do.
func (f *Syncer) AcceptOtherSites() {
	f.driftMu.Lock()
	defer f.driftMu.Unlock()
	f.configDrift.acceptsOtherSites = true
}

// HasOtherSites reports whether a node with "shared_config" awaits the first version, and its sites differ from those of the oldest node
// with addresses. They count as different until both are known, because the others act on this node's claims as soon as it is ready.
func (f *Syncer) HasOtherSites() bool {
	f.driftMu.Lock()
	configuredAt := f.configDrift.configuredAt
	awaitsFirstVersion := f.configDrift.awaitsFirstVersion
	acceptsOtherSites := f.configDrift.acceptsOtherSites
	f.driftMu.Unlock()
	if acceptsOtherSites || (!configuredAt.IsZero() && !awaitsFirstVersion) {
		return false
	}
	oldest := f.oldestNodeWithAddresses()
	if oldest == string(f.cluster.SelfID()) {
		return false
	}
	if configuredAt.IsZero() {
		return true
	}
	c := f.newConfigComparison(oldest)
	if c.other.value == nil {
		m, _ := f.cluster.Member(oldest)
		return m.Alive || time.Since(configuredAt) < memberDiscoveryTime
	}
	return c.other.isComparable() && !bytes.HasPrefix(c.other.value, c.ownRecord[:sitesHashEnd])
}

// oldestNodeWithAddresses returns the ID of the member that joined first, or "". It skips live nodes that can hold no address.
func (f *Syncer) oldestNodeWithAddresses() (oldest string) {
	joined := uint64(math.MaxUint64)
	f.cluster.State().EachNode(func(id state.NodeID, n state.Node) {
		if n.Removed || n.Joined >= joined {
			return
		}
		m, _ := f.cluster.Member(string(id))
		isPassive := m.Alive && m.Addresses == "" && id != f.cluster.SelfID()
		if !isPassive {
			oldest = string(id)
			joined = n.Joined
		}
	})
	return oldest
}
