package gossip

import (
	"encoding/binary"
	"math"
)

// ackPayload is the status that a node includes in each ping ack. Equal hashes let two nodes skip anti-entropy. Without
// the hash they would sync after every ping, which doubles the CPU time of an idle node in a cluster of 50 and keeps a
// connection open to every other node.
type ackPayload struct {
	boot    uint64
	hash    uint64 // of the version vector of all live members
	applied uint64
	load    uint16
}

const ackVersion = 1

func (d ackPayload) encode() []byte {
	b := append(make([]byte, 0, 40), ackVersion)
	b = binary.BigEndian.AppendUint64(b, d.hash)
	b = binary.AppendUvarint(b, d.boot)
	b = binary.AppendUvarint(b, d.applied)
	return binary.AppendUvarint(b, uint64(d.load))
}

// decodeAck parses the output of encode. It ignores trailing fields added by newer versions.
func decodeAck(b []byte) (ackPayload, error) {
	r := reader{rest: b}
	if r.byte() < ackVersion {
		r.failed = true
	}
	d := ackPayload{hash: r.uint64(), boot: r.uvarint(), applied: r.uvarint()}
	load := r.uvarint()
	if r.failed || load > math.MaxUint16 {
		return ackPayload{}, errMalformed
	}
	d.load = uint16(load)
	return d, nil
}

// hashVector returns an order-independent hash of a version vector. The chance of a collision is 1 in 2^64.
func hashVector(vector map[nodeID]version) (sum uint64) {
	for id, m := range vector {
		h := mix(binary.BigEndian.Uint64(id[:8]))
		h = mix(h ^ binary.BigEndian.Uint64(id[8:]))
		h = mix(h ^ m.boot)
		sum ^= mix(h ^ m.seq)
	}
	return sum
}

// mix is the finalizer of splitmix64, by Guy Steele, Doug Lea and Christine Flood.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
