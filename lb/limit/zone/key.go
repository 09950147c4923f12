// Package zone counts requests and connections by key, in memory that a size
// bounds. It knows neither who is counted nor what follows from it, so that it
// serves HTTP and plain connections alike.
//
// A zone is spread over shards by key, each with a lock of its own. In steady
// state nothing is allocated.
package zone

import (
	"crypto/sha256"
	"hash/maphash"
	"math"
)

// Key stands for the value that is counted. All nodes of a cluster make the same
// key of a value, and nobody finds two values with one.
type Key = [keySize]byte

const (
	keySize = 16
	hashed  = 0xff // at the end of a key that is a hash
)

// KeyOf returns the key of a value: a short one itself, as addresses are, and its
// length, else a hash.
func KeyOf(value []byte) (k Key) {
	if len(value) < keySize {
		copy(k[:], value)
		k[keySize-1] = byte(len(value))
		return k
	}
	sum := sha256.Sum256(value)
	copy(k[:], sum[:keySize-1])
	k[keySize-1] = hashed
	return k
}

const (
	mostShards = 64
	shardKeys  = 512 // the fewest keys that are worth a shard
)

// shardsFor returns over how many shards a number of keys is spread: a power of
// two.
func shardsFor(keys int) int {
	n := 1
	for n < mostShards && keys/n >= 2*shardKeys {
		n *= 2
	}
	return n
}

// shardLimit returns how many keys each of n shards must hold so that together they hold a number of keys. Keys are
// spread at random, so a shard gets six standard deviations of headroom: 27 % at most.
func shardLimit(keys, n int) int {
	if n == 1 {
		return keys
	}
	mean := float64(keys) / float64(n)
	return int(mean + 6*math.Sqrt(mean))
}

// shardSeed keeps clients from choosing keys that fall into one shard. Shards are local to a process: only keys are
// sent to other nodes.
var shardSeed = maphash.MakeSeed()

// shardOf returns which of n shards has a key.
func shardOf(key *Key, n int) int {
	return int(maphash.Bytes(shardSeed, key[:]) & uint64(n-1))
}
