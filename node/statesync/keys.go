package statesync

import (
	"fmt"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/lb/sticky"
)

// stickyKeys converts the replicated sticky cookie key ring for the balancer. bootstrap is the key derived from the
// cluster secret, or nil. It encrypts cookies while the ring is empty, so that clients keep their server while the
// cluster forms. It keeps decrypting afterwards, because a node without the ring may appear at any time.
func stickyKeys(r state.KeyRing, bootstrap []byte) (*sticky.KeyRing, error) {
	list := make([]sticky.Key, len(r), len(r)+1)
	for i := range r {
		k := &r[i]
		keyState := sticky.KeyRetiring
		switch k.State {
		case state.KeyNext:
			keyState = sticky.KeyStaged
		case state.KeyActive:
			keyState = sticky.KeyActive
		}
		if len(k.Secret) != sticky.KeySize {
			return nil, fmt.Errorf("sticky key %d has %d bytes, not %d", k.ID, len(k.Secret), sticky.KeySize)
		}
		list[i] = sticky.Key{ID: k.ID, State: keyState, Secret: [sticky.KeySize]byte(k.Secret)}
	}
	if bootstrap == nil {
		return sticky.NewKeyRing(list)
	}
	state := sticky.KeyRetiring
	if len(r) == 0 {
		state = sticky.KeyActive
	}
	secret := [sticky.KeySize]byte(bootstrap)
	// Also accept the key derived from the cluster secret, unless the ring already contains it, as in a new cluster.
	if id := sticky.KeyID(&secret); !hasKey(r, id) {
		list = append(list, sticky.Key{ID: id, State: state, Secret: secret})
	}
	return sticky.NewKeyRing(list)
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
