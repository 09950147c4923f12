package config

import (
	"cmp"
	"hash/maphash"
	"slices"
)

// A few lines of a configuration can stand for very many: files that include each other repeatedly, settings that many
// locations inherit, server names on port ranges, and the weights of a consistent hash ring. This file limits each of these
// products, far above what real configurations need.

// The estimated memory of a directive and of a block such as a location, in bytes, without their text.
const directiveCost, blockCost = 200, 4 << 10

// cost returns the estimated memory of d in bytes, without the contents of its block.
func (d *Directive) cost() int {
	n := directiveCost
	if d.Open {
		n = blockCost
	}
	for _, arg := range d.Args {
		n += 16 + len(arg)
	}
	return n
}

// The memory that repeated includes may cost: a base amount, plus an amount for each byte of the files, up to a maximum.
const (
	baseRepeatedIncludeCost    = 128 << 20
	repeatedIncludeCostPerByte = 10_000
	maxRepeatedIncludeCost     = 4 << 30
)

// includeBudget tracks the cost of the files that are included more than once.
type includeBudget struct {
	seen          map[uint64]bool // files are identified by a hash of their text, since one file can have many names
	seed          maphash.Seed
	distinctBytes int64 // size of all files, each counted once
	repeatedCost  int64
}

// addFile accounts for one inclusion of a file, apart from its directives, and reports whether it is a repetition.
func (b *includeBudget) addFile(text []byte) (repeated bool) {
	if b.seen == nil {
		b.seen = map[uint64]bool{}
		b.seed = maphash.MakeSeed()
	}
	sum := maphash.Bytes(b.seed, text)
	if b.seen[sum] {
		b.repeatedCost += int64(directiveCost + len(text)/2) // reading takes time, even if the text has only comments
		return true
	}
	b.seen[sum] = true
	b.distinctBytes += int64(len(text))
	return false
}

func (b *includeBudget) isExceeded() bool {
	return b.repeatedCost > min(baseRepeatedIncludeCost+b.distinctBytes*repeatedIncludeCostPerByte, maxRepeatedIncludeCost)
}

// Each server and location compiles the settings that it inherits. Together, they may exceed freeInheritedCost each by
// maxExcessInheritedCost.
const (
	freeInheritedCost      = 32 << 10
	maxExcessInheritedCost = 1 << 30
)

// chargeInheritedSettings accounts for the settings of the block that s has built. It returns an error for the block that
// exceeds the limit.
func (s *blockScope) chargeInheritedSettings() error {
	before := s.excessInheritedCost
	cost := s.inheritedCost + len(s.settings.Referers.Pages)*directiveCost // "valid_referers server_names" stands for many names
	s.excessInheritedCost += int64(max(cost-freeInheritedCost, 0))
	if before > maxExcessInheritedCost || s.excessInheritedCost <= maxExcessInheritedCost {
		return nil
	}
	err := s.blockDirective.Pos.Errorf("too many blocks inherit too many directives")
	err.Hint = "move long lists, such as those of add_header, into the locations that need them"
	return err
}

const (
	// maxPortsInRanges limits the ports of all listen ranges together. It allows every port for TCP and UDP, over IPv4
	// and IPv6.
	maxPortsInRanges = 4 << 16
	// Each listen address has a table of the names of its servers. The tables may hold each name freeAddressesPerServer
	// times, and maxExcessServerNames more names in total.
	freeAddressesPerServer = 16
	maxExcessServerNames   = 1_000_000
)

// checkServerNameCount returns an error if the name tables of h's listen addresses would be too large.
func (h *HTTP) checkServerNameCount() error {
	excess := 0
	for _, srv := range h.Servers {
		excess += len(srv.Names) * max(len(srv.Listens)-freeAddressesPerServer, 0)
		if excess > maxExcessServerNames {
			return srv.Pos.Errorf("too many combinations of server names and listen addresses, the limit is %d", maxExcessServerNames)
		}
	}
	return nil
}

// The ring of "hash ... consistent" takes 1,280 bytes per unit of weight. Above these totals, rings are scaled down, which
// keeps the ratio of the weights but maps keys differently from nginx.
const (
	// MaxUnscaledRingWeight is the limit for one upstream.
	MaxUnscaledRingWeight = 125_000
	// maxTotalUnscaledRingWeight is the limit for all upstreams together.
	maxTotalUnscaledRingWeight = 250_000
)

// scaleLargeHashRings marks the largest hash rings as scaled, until the others are within the limits.
func (b *builder) scaleLargeHashRings() {
	type ring struct {
		upstream *Upstream
		weight   int
	}
	var rings []ring
	for _, u := range b.cfg.Upstreams() {
		if !u.Method.Consistent || len(u.Servers) < 2 { // one server needs no ring
			continue
		}
		r := ring{upstream: u}
		for i := range u.Servers {
			r.weight += min(u.Servers[i].Weight, MaxUnscaledRingWeight)
		}
		if r.weight > len(u.Servers) { // a ring without weights is as small as it can be
			rings = append(rings, r)
		}
	}
	slices.SortStableFunc(rings, func(a, b ring) int { return cmp.Compare(a.weight, b.weight) })
	total := 0
	for _, r := range rings {
		total += r.weight
		if r.weight <= MaxUnscaledRingWeight && total <= maxTotalUnscaledRingWeight {
			continue
		}
		r.upstream.Method.ScaleRing = true
		b.warn(r.upstream.Method.Pos, `the weights of upstream "`+r.upstream.Name+`" are scaled down to limit the size of its hash ring`,
			"servers keep their shares, but keys may map to other servers than in nginx")
	}
}
