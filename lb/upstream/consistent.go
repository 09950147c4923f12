package upstream

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// consistentHash maps keys to peers with a ketama ring, compatible with Cache::Memcached::Fast. Adding or removing a
// server remaps few keys.
type consistentHash struct{}

// pointsPerWeight is the number of ring points per unit of server weight.
const pointsPerWeight = 160

// hashRing is the ring of a group. All peers with the same server name, such as the addresses of one host, share that
// name's points.
type hashRing struct {
	points      []ringPoint // sorted by hash, without duplicates
	members     [][]int32   // peer indexes, by name
	collisions  []ringPoint // points whose hash equals an earlier server's
	servers     []string    // by name
	pointCounts []int       // number of points, by name
}

type ringPoint struct {
	hash uint32
	name uint32 // index into members
}

// sortKey orders points on the ring. On a hash collision the earlier server line wins.
func (p ringPoint) sortKey() uint64 { return uint64(p.hash)<<32 | uint64(p.name) }

func (consistentHash) prepare(g, before *group) {
	r, known := newRing(g), &hashRing{}
	if before != nil {
		known = before.table.(*hashRing)
	}
	r.placePoints(known)
	g.table = r
}

func (consistentHash) pick(g *group, a *PickArgs, now int64) int {
	r := g.table.(*hashRing)
	if a.rounds > maxRounds || len(a.Key) == 0 || len(r.points) == 0 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickBound(a, now); i >= 0 {
		return i
	}
	if !a.seeded {
		a.seeded, a.hash = true, r.find(crc32.ChecksumIEEE(a.Key))
	}
	for {
		name := r.points[a.hash%uint32(len(r.points))].name
		if i := g.roundRobinAmong(r.members[name], a, now); i >= 0 {
			return i
		}
		a.hash++
		if a.rounds++; a.rounds > maxRounds {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// roundRobinAmong runs smooth round robin over the given peer indexes.
func (g *group) roundRobinAmong(members []int32, a *PickArgs, now int64) int {
	open := g.loads.equal[:0]
	for _, i := range members {
		if s := &g.slots[i]; s.isAvailable(s.hot, now) && !a.tried.has(int(i)) {
			open = append(open, i)
			g.loads.invalidate(i)
			g.loads.ranks.unrank(i)
		}
	}
	best, total := g.advanceAmong(open)
	if best >= 0 {
		g.rr[best].current -= total
	}
	return best
}

// newRing returns a ring with the server names of g and no points yet.
func newRing(g *group) *hashRing {
	r := &hashRing{}
	index := make(map[string]uint32, len(g.peers))
	names, sizes := make([]uint32, len(g.peers)), []int{}
	for i := range g.peers {
		server := g.peers[i].Server
		name, ok := index[server]
		if !ok {
			name = uint32(len(r.servers))
			index[server] = name
			r.servers, r.pointCounts, sizes = append(r.servers, server), append(r.pointCounts, 0), append(sizes, 0)
		}
		names[i] = name
		sizes[name]++
		r.pointCounts[name] = max(r.pointCounts[name], int(g.slots[i].weight)*pointsPerWeight)
	}
	r.members = make([][]int32, len(sizes))
	rest := make([]int32, len(names))
	for name, n := range sizes {
		r.members[name], rest = rest[:0:n], rest[n:]
	}
	for i, name := range names {
		r.members[name] = append(r.members[name], int32(i))
	}
	return r
}

// placePoints fills the ring, reusing the points of names that the previous ring also has. With 10,000 servers,
// computing and sorting all points takes a thousand times as long as for one server.
func (r *hashRing) placePoints(known *hashRing) {
	var extra []ringPoint
	now := r.mapNames(known)
	unchanged := make([]bool, len(r.servers))
	for _, name := range now {
		if name >= 0 {
			unchanged[name] = true
		}
	}
	for name := range r.servers {
		if !unchanged[name] {
			extra = r.appendPoints(extra, uint32(name))
		}
	}
	for _, p := range known.collisions {
		if name := now[p.name]; name >= 0 {
			extra = append(extra, ringPoint{p.hash, uint32(name)})
		}
	}
	slices.SortFunc(extra, func(p, q ringPoint) int { return cmp.Compare(p.sortKey(), q.sortKey()) })
	r.points = make([]ringPoint, 0, len(known.points)+len(extra))
	for _, p := range known.points {
		name := now[p.name]
		if name < 0 {
			continue
		}
		p.name = uint32(name)
		for len(extra) > 0 && extra[0].sortKey() < p.sortKey() {
			r.add(extra[0])
			extra = extra[1:]
		}
		r.add(p)
	}
	for _, p := range extra {
		r.add(p)
	}
}

// add appends p to the ring, or to collisions if its hash is taken.
func (r *hashRing) add(p ringPoint) {
	if n := len(r.points); n > 0 && r.points[n-1].hash == p.hash {
		r.collisions = append(r.collisions, p)
		return
	}
	r.points = append(r.points, p)
}

// mapNames maps the name indexes of known to those of r. It gives -1 for names that are missing or have a different
// number of points.
func (r *hashRing) mapNames(known *hashRing) []int {
	now := make([]int, len(known.servers))
	if len(now) == 0 {
		return now
	}
	index := make(map[string]int, len(r.servers))
	for name, server := range r.servers {
		index[server] = name
	}
	for i, server := range known.servers {
		name, ok := index[server]
		if !ok || r.pointCounts[name] != known.pointCounts[i] {
			name = -1
		}
		now[i] = name
	}
	return now
}

// appendPoints appends the points of a name. Each derives from the previous one, so the first points do not depend on
// the total number.
func (r *hashRing) appendPoints(points []ringPoint, name uint32) []ringPoint {
	host, port := splitServer(r.servers[name])
	base := crc32.ChecksumIEEE([]byte(host + "\x00" + port))
	var prev [4]byte
	for range r.pointCounts[name] {
		hash := crc32.Update(base, crc32.IEEETable, prev[:])
		points = append(points, ringPoint{hash, name})
		binary.LittleEndian.PutUint32(prev[:], hash)
	}
	return points
}

// splitServer splits a configured server address into host and port. A missing port stays empty and is not defaulted.
func splitServer(server string) (host, port string) {
	if len(server) >= 5 && ascii.EqualFold(server[:5], "unix:") {
		return server[5:], ""
	}
	digits := len(strings.TrimRight(server, "0123456789"))
	if digits > 0 && server[digits-1] == ':' {
		return server[:digits-1], server[digits:]
	}
	return server, ""
}

// find returns the index of the first point at or after hash. An index past the last point wraps around to the first.
func (r *hashRing) find(hash uint32) uint32 {
	return uint32(sort.Search(len(r.points), func(i int) bool { return r.points[i].hash >= hash }))
}
