package statesync

import (
	"fmt"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/upstream"
)

// stickyKeys converts the replicated sticky cookie key ring for the balancer. bootstrap is the key derived from the
// cluster secret, or nil. It encrypts cookies while the ring is empty, so that clients keep their server while the
// cluster forms. It keeps decrypting afterwards, because a node without the ring may appear at any time.
func stickyKeys(r state.KeyRing, bootstrap []byte) (*upstream.KeyRing, error) {
	list := make([]upstream.StickyKey, len(r), len(r)+1)
	for i := range r {
		k := &r[i]
		keyState := upstream.KeyRetiring
		switch k.State {
		case state.KeyNext:
			keyState = upstream.KeyStaged
		case state.KeyActive:
			keyState = upstream.KeyActive
		}
		if len(k.Secret) != upstream.KeySize {
			return nil, fmt.Errorf("sticky key %d has %d bytes, not %d", k.ID, len(k.Secret), upstream.KeySize)
		}
		list[i] = upstream.StickyKey{ID: k.ID, State: keyState, Secret: [upstream.KeySize]byte(k.Secret)}
	}
	if bootstrap == nil {
		return upstream.NewKeyRing(list)
	}
	state := upstream.KeyRetiring
	if len(r) == 0 {
		state = upstream.KeyActive
	}
	secret := [upstream.KeySize]byte(bootstrap)
	// Also accept the key derived from the cluster secret, unless the ring already contains it, as in a new cluster.
	if id := upstream.KeyID(&secret); !hasKey(r, id) {
		list = append(list, upstream.StickyKey{ID: id, State: state, Secret: secret})
	}
	return upstream.NewKeyRing(list)
}

// ticketKeys converts the TLS session ticket key ring: the active key first, then the retiring keys, newest first, then
// the next key.
func ticketKeys(r state.KeyRing) [][32]byte {
	var keys [][32]byte
	add := func(state state.KeyState) {
		for i := len(r) - 1; i >= 0; i-- {
			if r[i].State == state && len(r[i].Secret) == 32 {
				keys = append(keys, [32]byte(r[i].Secret))
			}
		}
	}
	add(state.KeyActive)
	if len(keys) == 0 {
		return nil // the ring has no active TLS ticket key yet
	}
	add(state.KeyRetiring)
	add(state.KeyNext)
	return keys
}
