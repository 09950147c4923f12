package variable

import (
	"container/heap"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// prioritizedRange is a configured network or range with its priority among overlapping ones.
type prioritizedRange struct {
	addrRange
	prefixLen, configOrder int
}

// flattenRanges converts overlapping networks or ranges into disjoint ranges. The longest prefix wins. Among equal
// prefixes, and among ranges, the later entry wins.
func flattenRanges(entries []config.GeoEntry) []addrRange {
	ranges := make([]prioritizedRange, 0, len(entries))
	for i, e := range entries {
		l := prioritizedRange{addrRange{e.Low.Unmap(), e.High.Unmap(), []byte(e.Value)}, 0, i}
		if e.Prefix.IsValid() {
			p := e.Prefix.Masked()
			l.low = p.Addr()
			l.high = lastAddr(p)
			l.prefixLen = p.Bits()
		}
		ranges = append(ranges, l)
	}
	slices.SortStableFunc(ranges, func(a, b prioritizedRange) int { return a.low.Compare(b.low) })
	return resolveOverlaps(ranges, rangeBoundaries(ranges))
}

// rangeBoundaries returns the sorted addresses at which the matching entry can change.
func rangeBoundaries(ranges []prioritizedRange) []netip.Addr {
	var at []netip.Addr
	for _, l := range ranges {
		at = append(at, l.low)
		if next := l.high.Next(); next.IsValid() {
			at = append(at, next)
		}
	}
	slices.SortFunc(at, netip.Addr.Compare)
	return slices.Compact(at)
}

// resolveOverlaps returns disjoint ranges, using a sweep line over the boundaries. The heap holds the ranges that have
// started, highest priority first. Ranges that have ended are removed lazily.
func resolveOverlaps(ranges []prioritizedRange, at []netip.Addr) []addrRange {
	var out []addrRange
	var active rangeHeap
	for i, from := range at {
		for len(ranges) > 0 && ranges[0].low == from {
			heap.Push(&active, ranges[0])
			ranges = ranges[1:]
		}
		for len(active) > 0 && active[0].high.Less(from) {
			heap.Pop(&active)
		}
		if len(active) == 0 {
			continue
		}
		to := active[0].high
		if i+1 < len(at) && at[i+1].Is4() == from.Is4() && at[i+1].Compare(to) <= 0 {
			to = at[i+1].Prev()
		}
		out = append(out, addrRange{from, to, active[0].value})
	}
	return out
}

// rangeHeap orders ranges by descending priority.
type rangeHeap []prioritizedRange

func (h rangeHeap) Len() int      { return len(h) }
func (h rangeHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h rangeHeap) Less(i, j int) bool {
	if h[i].prefixLen != h[j].prefixLen {
		return h[i].prefixLen > h[j].prefixLen
	}
	return h[i].configOrder > h[j].configOrder
}

func (h *rangeHeap) Push(x any) { *h = append(*h, x.(prioritizedRange)) }

func (h *rangeHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// lastAddr returns the highest address of a network.
func lastAddr(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < 8*len(b); i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return last
}
