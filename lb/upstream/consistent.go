package upstream

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sort"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// consistentHash maps keys to peers with a ketama ring, compatible with Cache::Memcached::Fast. Adding or removing a
// server remaps few keys.
type consistentHash struct {
	scaleRing bool // scale the weights down even if this upstream's are within config.MaxUnscaledRingWeight
	byAddress bool // see config.HashByAddress
}

// pointsPerWeight is the number of ring points per unit of server weight.
const pointsPerWeight = 160

// A ring that is scaled down has at most maxScaledPointsPerServer points for each server, and maxScaledPoints in total
// unless that leaves fewer than pointsPerWeight for an average server.
const (
	maxScaledPointsPerServer = 1 << 12
	maxScaledPoints          = 1 << 21
)

// hashRing is the consistent hash ring of a pool's primary or backup peers. All peers with the same server name, such
// as the addresses of one host, share that name's points on the ring, unless config.HashByAddress applies to them.
type hashRing struct {
	points              []ringPoint // sorted by hash, without duplicates
	peerIndexesByServer [][]int32   // peer indexes for each entry of serverNames
	collidingPoints     []ringPoint // points left off the ring because an earlier server line has the same hash
	serverNames         []string    // distinct server names, indexed by ringPoint.nameIndex
	numPointsPerServer  []int64     // number of ring points for each entry of serverNames
	addrHashes          [][]uint64  // for each entry of serverNames, the hashes of its peers' addresses if the key selects one; may be nil
}

// ringPoint holds a hash and an index into hashRing.serverNames. Points sort by hash; on a collision the earlier server
// line wins.
type ringPoint uint64

func newRingPoint(hash uint32, nameIndex int) ringPoint {
	return ringPoint(hash)<<32 | ringPoint(nameIndex)
}

func (p ringPoint) hash() uint32   { return uint32(p >> 32) }
func (p ringPoint) nameIndex() int { return int(uint32(p)) }

func (m consistentHash) prepare(g, before *peerGroup) {
	known := &hashRing{}
	if before != nil {
		if ring, ok := before.methodState.(*hashRing); ok { // a reload may have changed the method
			known = ring
		}
	}
	r := newRing(g, m.byAddress)
	if !m.byAddress {
		r.hashAddresses(g)
	}
	r.limitPoints(m.scaleRing)
	r.placePoints(known)
	g.methodState = r
}

func (consistentHash) pick(g *peerGroup, a *PickArgs, now int64) int {
	r := g.methodState.(*hashRing)
	if a.pickRetries > maxPickRetries || len(a.HashKey) == 0 || len(r.points) == 0 {
		return roundRobin{}.pick(g, a, now)
	}
	if i := g.pickSticky(a, now); i >= 0 {
		return i
	}
	if !a.hashSeeded {
		a.hashSeeded = true
		a.hash = r.findPointIndex(crc32.ChecksumIEEE(a.HashKey))
	}
	for {
		name := r.points[a.hash%uint32(len(r.points))].nameIndex()
		if i := r.pickPeerOfServer(g, name, a, now); i >= 0 {
			return i
		}
		a.hash++
		a.pickRetries++
		if a.pickRetries > maxPickRetries {
			return roundRobin{}.pick(g, a, now)
		}
	}
}

// roundRobinAmong runs smooth round robin over the given peer indexes.
func (g *peerGroup) roundRobinAmong(members []int32, a *PickArgs, now int64) int {
	open := g.loadCache.tiedPeersBuf[:0]
	for _, i := range members {
		if s := &g.pickStates[i]; s.isAvailable(s.hotState, now) && !a.triedPeers.has(int(i)) {
			open = append(open, i)
			g.loadCache.invalidate(i)
			g.loadCache.loadIndex.removePeer(i)
		}
	}
	best, total := g.advanceRoundRobinAmong(open)
	if best >= 0 {
		g.rrStates[best].currentWeight -= total
	}
	return best
}

// newRing returns a consistent hash ring with the server names of g and no points yet.
func newRing(g *peerGroup, byAddress bool) *hashRing {
	r := &hashRing{}
	peers := g.listedPeers()
	index := make(map[string]uint32, len(peers))
	names := make([]uint32, len(peers))
	sizes := []int{}
	for i := range peers {
		server := peers[i].ServerName
		if byAddress && peers[i].hashesByAddress {
			server = peers[i].AddrText
		}
		name, ok := index[server]
		if !ok {
			name = uint32(len(r.serverNames))
			index[server] = name
			r.serverNames = append(r.serverNames, server)
			r.numPointsPerServer = append(r.numPointsPerServer, 0)
			sizes = append(sizes, 0)
		}
		names[i] = name
		sizes[name]++
		r.numPointsPerServer[name] = max(r.numPointsPerServer[name], int64(g.pickStates[i].weight)*pointsPerWeight)
	}
	r.peerIndexesByServer = make([][]int32, len(sizes))
	rest := make([]int32, len(names))
	for name, n := range sizes {
		r.peerIndexesByServer[name] = rest[:0:n]
		rest = rest[n:]
	}
	for i, name := range names {
		r.peerIndexesByServer[name] = append(r.peerIndexesByServer[name], int32(i))
	}
	return r
}

// limitPoints reduces the number of points if the ring would be too large, or if scale is set. All servers are divided by
// the same power of two, so that most changes to the servers leave the points of the others as they are.
func (r *hashRing) limitPoints(scale bool) {
	counts := r.numPointsPerServer
	if len(counts) == 1 { // every key maps to the only server
		counts[0] = 1
		return
	}
	var total, largest int64
	for _, n := range counts {
		total += n
		largest = max(largest, n)
	}
	if !scale && total <= config.MaxUnscaledRingWeight*pointsPerWeight {
		return
	}
	maxTotal := max(maxScaledPoints, int64(len(counts))*pointsPerWeight)
	shift := 0
	for largest>>shift > maxScaledPointsPerServer || total>>shift > maxTotal {
		shift++
	}
	for i := range counts {
		counts[i] = max(counts[i]>>shift, 1)
	}
}

// placePoints fills the hash ring, reusing the points of servers that are also on known, the previous ring. With 10,000
// servers, computing and sorting all points would take a thousand times as long as adding one server's.
func (r *hashRing) placePoints(known *hashRing) {
	if slices.Equal(r.serverNames, known.serverNames) && slices.Equal(r.numPointsPerServer, known.numPointsPerServer) {
		r.points = known.points
		r.collidingPoints = known.collidingPoints
		return
	}
	now := r.mapServerIndexesFrom(known)
	var total int64
	for _, n := range r.numPointsPerServer {
		total += n
	}
	// The points to add are sorted at the end of the ring's own memory. The merge fills it from the start, and cannot
	// overtake them.
	memory := make([]ringPoint, total)
	extra := r.appendPointsNotOn(memory[:0], known, now)
	slices.Sort(extra)
	start := len(memory) - len(extra)
	copy(memory[start:], extra)
	extra = memory[start:]

	r.points = memory[:0]
	for _, old := range known.points {
		name := now[old.nameIndex()]
		if name < 0 {
			continue
		}
		p := newRingPoint(old.hash(), name)
		for len(extra) > 0 && extra[0] < p {
			r.addPoint(extra[0])
			extra = extra[1:]
		}
		r.addPoint(p)
	}
	for _, p := range extra {
		r.addPoint(p)
	}
}

// appendPointsNotOn appends the points of r that cannot be copied from known.points. now is the result of
// mapServerIndexesFrom.
func (r *hashRing) appendPointsNotOn(points []ringPoint, known *hashRing, now []int) []ringPoint {
	unchanged := make([]bool, len(r.serverNames))
	for _, name := range now {
		if name >= 0 {
			unchanged[name] = true
		}
	}
	for name := range r.serverNames {
		if !unchanged[name] {
			points = r.appendPoints(points, name)
		}
	}
	for _, p := range known.collidingPoints {
		if name := now[p.nameIndex()]; name >= 0 {
			points = append(points, newRingPoint(p.hash(), name))
		}
	}
	return points
}

// addPoint appends p to the ring, or to collidingPoints if another point has its hash.
func (r *hashRing) addPoint(p ringPoint) {
	if n := len(r.points); n > 0 && r.points[n-1].hash() == p.hash() {
		r.collidingPoints = append(r.collidingPoints, p)
		return
	}
	r.points = append(r.points, p)
}

// mapServerIndexesFrom returns, for each server name in the previous ring known, its index in r. The index is -1 if r
// lacks the name or has a different number of points for it.
func (r *hashRing) mapServerIndexesFrom(known *hashRing) []int {
	now := make([]int, len(known.serverNames))
	if len(now) == 0 {
		return now
	}
	index := make(map[string]int, len(r.serverNames))
	for name, server := range r.serverNames {
		index[server] = name
	}
	for i, server := range known.serverNames {
		name, ok := index[server]
		if !ok || r.numPointsPerServer[name] != known.numPointsPerServer[i] {
			name = -1
		}
		now[i] = name
	}
	return now
}

// appendPoints appends the ring points of the server name with the given index. Each point is hashed from the previous
// one, so the first points do not depend on the total number.
func (r *hashRing) appendPoints(points []ringPoint, name int) []ringPoint {
	host, port := splitServer(r.serverNames[name])
	base := crc32.ChecksumIEEE([]byte(host + "\x00" + port))
	var prev [4]byte
	for range r.numPointsPerServer[name] {
		hash := crc32.Update(base, crc32.IEEETable, prev[:])
		points = append(points, newRingPoint(hash, name))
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

// findPointIndex returns the index of the first point at or after hash. An index past the last point wraps around to the first.
func (r *hashRing) findPointIndex(hash uint32) uint32 {
	return uint32(sort.Search(len(r.points), func(i int) bool { return r.points[i].hash() >= hash }))
}
