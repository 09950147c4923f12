package node

import (
	"fmt"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/upstream"
)

// stickyKeys converts the sticky key ring for the balancer. first is the bootstrap key that all nodes have from the
// start, or nil. It encrypts while the ring is empty, so that clients keep their server while the cluster forms. It
// keeps decrypting afterwards, because a node without the ring may appear at any time.
func stickyKeys(r consensus.Ring, first []byte) (*upstream.KeyRing, error) {
	list := make([]upstream.Key, len(r), len(r)+1)
	for i := range r {
		k, state := &r[i], upstream.KeyRetiring
		switch k.State {
		case consensus.KeyNext:
			state = upstream.KeyNext
		case consensus.KeyActive:
			state = upstream.KeyActive
		}
		if len(k.Secret) != upstream.KeySize {
			return nil, fmt.Errorf("sticky key %d has %d bytes, not %d", k.ID, len(k.Secret), upstream.KeySize)
		}
		list[i] = upstream.Key{ID: k.ID, State: state, Secret: [upstream.KeySize]byte(k.Secret)}
	}
	if first == nil {
		return upstream.NewKeyRing(list)
	}
	state := upstream.KeyRetiring
	if len(r) == 0 {
		state = upstream.KeyActive
	}
	if id := bootstrapKeyID(first); !hasKey(r, id) {
		list = append(list, upstream.Key{ID: id, State: state, Secret: [upstream.KeySize]byte(first)})
	}
	return upstream.NewKeyRing(list)
}

// bootstrapKeyID returns the ID of the bootstrap key. That key also becomes the first key of a new cluster's ring, so
// no node sees an ID that it cannot decrypt yet.
func bootstrapKeyID(first []byte) uint16 {
	secret := [upstream.KeySize]byte(first)
	return upstream.KeyID(&secret)
}

// ticketKeys converts the TLS session ticket key ring: the active key first, then the retiring keys, newest first, then
// the next key.
func ticketKeys(r consensus.Ring) [][32]byte {
	var keys [][32]byte
	add := func(state consensus.KeyState) {
		for i := len(r) - 1; i >= 0; i-- {
			if r[i].State == state && len(r[i].Secret) == 32 {
				keys = append(keys, [32]byte(r[i].Secret))
			}
		}
	}
	add(consensus.KeyActive)
	if len(keys) == 0 {
		return nil // no active key yet
	}
	add(consensus.KeyRetiring)
	add(consensus.KeyNext)
	return keys
}
