package gossip

import (
	"encoding/binary"
	"math"
)

// pingAckPayload is the status that a node includes in each ping ack. It has a hash of the node's version vector (the
// latest record version known from each member); two nodes with equal hashes skip the anti-entropy sync. Without the
// hash they would sync after every ping, which doubles the CPU time of an idle node in a cluster of 50 and keeps a
// connection open to every other node.
type pingAckPayload struct {
	bootCount         uint64
	versionVectorHash uint64 // hash of the version vector of all live members
	appliedIndex      uint64
	clientConns       uint16
	metaHash          uint64 // see hashMeta
}

const pingAckFormatVersion = 1

func (d pingAckPayload) encode() []byte {
	b := append(make([]byte, 0, 40), pingAckFormatVersion)
	b = binary.BigEndian.AppendUint64(b, d.versionVectorHash)
	b = binary.AppendUvarint(b, d.bootCount)
	b = binary.AppendUvarint(b, d.appliedIndex)
	b = binary.AppendUvarint(b, uint64(d.clientConns))
	return binary.BigEndian.AppendUint64(b, d.metaHash)
}

// decodeAck parses the output of encode. It ignores trailing fields added by newer versions.
func decodeAck(b []byte) (pingAckPayload, error) {
	r := wireReader{unread: b}
	if r.byte() < pingAckFormatVersion {
		r.failed = true
	}
	d := pingAckPayload{versionVectorHash: r.uint64(), bootCount: r.uvarint(), appliedIndex: r.uvarint()}
	load := r.uvarint()
	d.metaHash = r.uint64()
	if r.failed || load > math.MaxUint16 {
		return pingAckPayload{}, errMalformed
	}
	d.clientConns = uint16(load)
	return d, nil
}

// hashVersionVector returns an order-independent hash of a version vector. The chance of a collision is 1 in 2^64.
func hashVersionVector(vector map[nodeID]recordVersion) (sum uint64) {
	for id, m := range vector {
		h := splitmix64(binary.BigEndian.Uint64(id[:8]))
		h = splitmix64(h ^ binary.BigEndian.Uint64(id[8:]))
		h = splitmix64(h ^ m.bootCount)
		sum ^= splitmix64(h ^ m.seq)
	}
	return sum
}

// splitmix64 is the finalizer of the SplitMix64 generator, by Guy Steele, Doug Lea and Christine Flood.
func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
