package purge

import (
	"crypto/rand"
	"slices"
)

// formatVersion is the format version of the purge RPC body, the purge log's documents and the state file.
const formatVersion = 1

// batch is a list of cache purges that are sent to other nodes, and stored in the replicated purge log, as a unit.
type batch struct {
	Version   int      `json:"version"`
	ID        string   `json:"id"`
	Purges    []Purge  `json:"purges"`
	Confirmed []string `json:"confirmed,omitempty"` // IDs of the nodes that have applied the batch; the sender is the first

	// COMPAT(0.3.0): without HasCurrentKeys, here and in logEntry, 0.3.0 may take the keys for those of 0.1.0 and purge too much.
	HasCurrentKeys bool `json:"current_keys,omitempty"`

	size int // approximate JSON length of the purges; maintained only for Service.unsentPurges
}

const (
	// maxBatchBytes is the size in bytes above which a batch of cache purges is split. Even with a cache key of the
	// maximum length, a batch fits in one write to the replicated store.
	maxBatchBytes = 64 << 10
	// maxPendingPurgeBytes limits the size of each of two queues: cache purges waiting to be sent to other nodes, and
	// those waiting to be committed to the purge log.
	maxPendingPurgeBytes = 1 << 20
)

// size returns the approximate length of p in JSON.
func (p Purge) size() int { return len(p.Zone) + len(p.Key)*4/3 + 24 }

// wholeZonePurge returns the purge that empties a zone.
func wholeZonePurge(zone string) Purge { return Purge{Zone: zone, Key: []byte("*")} }

// wholeZonePurges returns one whole-zone purge for each zone that occurs in list.
func wholeZonePurges(list []Purge) (zones []Purge) {
	for _, p := range list {
		if !slices.ContainsFunc(zones, func(z Purge) bool { return z.Zone == p.Zone }) {
			zones = append(zones, wholeZonePurge(p.Zone))
		}
	}
	return zones
}

// splitIntoBatches divides purges into batches of limited size, each marked as already applied by the given nodes.
func splitIntoBatches(list []Purge, confirmed []string) (batches []batch) {
	size := maxBatchBytes
	for _, p := range list {
		size += p.size()
		if size > maxBatchBytes {
			batches = append(batches, batch{Version: formatVersion, ID: rand.Text(), Confirmed: slices.Clone(confirmed), HasCurrentKeys: true})
			size = p.size()
		}
		b := &batches[len(batches)-1]
		b.Purges = append(b.Purges, p)
	}
	return batches
}

// totalSize returns the approximate length of batches in JSON.
func totalSize(batches []batch) (size int) {
	for i := range batches {
		size += 64 + 36*len(batches[i].Confirmed)
		for _, p := range batches[i].Purges {
			size += p.size()
		}
	}
	return size
}

// collapseToZonePurges merges batches, which must not be empty, into one small batch that purges each affected zone entirely.
func collapseToZonePurges(batches []batch) batch {
	all := batch{Version: formatVersion, ID: rand.Text(), Confirmed: slices.Clone(batches[0].Confirmed), HasCurrentKeys: true}
	for _, b := range batches {
		all.Purges = wholeZonePurges(append(all.Purges, b.Purges...))
		all.Confirmed = slices.DeleteFunc(all.Confirmed, func(id string) bool { return !slices.Contains(b.Confirmed, id) })
	}
	return all
}
