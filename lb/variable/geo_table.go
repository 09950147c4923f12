package variable

import (
	"container/heap"
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// rankedRange is a configured network or range with its priority among overlapping ones.
type rankedRange struct {
	addrRange
	bits, order int
}

// flattenRanges converts overlapping networks or ranges into disjoint ranges. The longest prefix wins. Among equal
// prefixes, and among ranges, the later entry wins.
func flattenRanges(entries []config.GeoEntry) []addrRange {
	ranges := make([]rankedRange, 0, len(entries))
	for i, e := range entries {
		l := rankedRange{addrRange{e.Low.Unmap(), e.High.Unmap(), []byte(e.Value)}, 0, i}
		if e.Prefix.IsValid() {
			p := e.Prefix.Masked()
			l.low, l.high, l.bits = p.Addr(), lastAddr(p), p.Bits()
		}
		ranges = append(ranges, l)
	}
	slices.SortStableFunc(ranges, func(a, b rankedRange) int { return a.low.Compare(b.low) })
	return sweep(ranges, boundaries(ranges))
}

// boundaries returns the sorted addresses at which the matching entry can change.
func boundaries(ranges []rankedRange) []netip.Addr {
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

// sweep is a sweep-line pass over the boundaries. The heap holds the ranges that have started, highest priority first.
// Ranges that have ended are removed lazily.
func sweep(ranges []rankedRange, at []netip.Addr) []addrRange {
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
type rangeHeap []rankedRange

func (h rangeHeap) Len() int      { return len(h) }
func (h rangeHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h rangeHeap) Less(i, j int) bool {
	if h[i].bits != h[j].bits {
		return h[i].bits > h[j].bits
	}
	return h[i].order > h[j].order
}

// Push implements heap.Interface.
func (h *rangeHeap) Push(x any) { *h = append(*h, x.(rankedRange)) }

// Pop implements heap.Interface.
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
