package preflight

import (
	"errors"
	"fmt"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
)

// Budget is the memory that a node can spare for a version, beside the one that it runs.
type Budget struct {
	Bytes     int64
	LimitedBy string // such as "the control group"
}

// minBudget is granted to every version, so that a node that is short of memory can still be rolled back to a small one.
const minBudget = 32 << 20

func (b Budget) bytes() int64 { return max(b.Bytes, minBudget) }

var errOverBudget = errors.New("not enough memory")

func (b Budget) errExceeded(needed string) error {
	return fmt.Errorf("%w: the version needs %s, but this node can spare only %s beside its current configuration (limited by %s)",
		errOverBudget, needed, megabytes(b.bytes()), b.LimitedBy)
}

func (b Budget) errExceededByLoad() error {
	return b.errExceeded("more than " + megabytes(b.bytes()) + " to load")
}

func (b Budget) checkLoad(loadBytes int64) error {
	if loadBytes > b.bytes() {
		return b.errExceeded(megabytes(loadBytes) + " to load")
	}
	return nil
}

// CheckZones returns an error if candidate exceeds the budget once its zones are full. usages describes the zones of current.
// A candidate whose zones are no larger than those of current passes, because it adds no risk.
func (b Budget) CheckZones(loadBytes int64, current, candidate *config.Config, usages map[string]lb.ZoneUsage) error {
	zones := zonesOf(candidate)
	if totalBytes(zones) <= totalBytes(zonesOf(current)) {
		return nil
	}
	largest := zones[0]
	for i, z := range zones {
		if z.bytes > largest.bytes {
			largest = z
		}
		zones[i].bytes -= min(usages[z.name].Used, z.bytes) // that part is in use already
	}
	needed := loadBytes + totalBytes(zones)
	if needed <= b.bytes() {
		return nil
	}
	return fmt.Errorf("%w; the largest zone is %q, which can take %s, in %s",
		b.errExceeded(megabytes(needed)+" when its zones are full"), largest.name, megabytes(largest.bytes), largest.pos)
}

// zone is a zone whose memory is allocated as it fills.
type zone struct {
	name  string
	pos   config.Pos
	bytes int64
}

// maxZoneBytes exceeds the memory of any machine, and keeps sums of sizes from overflowing.
const maxZoneBytes = 1 << 60

// zonesOf returns the zones of a configuration, except those of upstreams, whose size has no effect.
func zonesOf(cfg *config.Config) (zones []zone) {
	add := func(name string, pos config.Pos, bytes int64) {
		zones = append(zones, zone{name: name, pos: pos, bytes: min(bytes, maxZoneBytes)})
	}
	for _, block := range cfg.HTTPAndStreamBlocks() {
		for _, c := range block.CachePaths {
			add(c.Zone, c.Pos, 2*min(c.Size, maxZoneBytes)) // the size limits the index, and separately the small responses in memory
		}
		for _, z := range block.LimitZones {
			add(z.Name, z.Pos, z.Size)
		}
		for _, z := range block.KeyvalZones {
			add(z.Name, z.Pos, z.Size)
		}
	}
	sessionZones := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		if learn := u.Sticky.Learn; learn.Size > 0 && !sessionZones[learn.Zone] {
			sessionZones[learn.Zone] = true
			add(learn.Zone, u.Sticky.Pos, learn.Size)
		}
	}
	return zones
}

func totalBytes(zones []zone) (total int64) {
	for _, z := range zones {
		total = min(total+z.bytes, maxZoneBytes)
	}
	return total
}

func megabytes(bytes int64) string { return fmt.Sprintf("%d MB", (bytes+1<<19)>>20) }
