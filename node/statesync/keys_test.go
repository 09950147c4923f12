package statesync

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/testing/simnode"
)

// Rings are converted according to their keys' states.
func TestKeyRingConversion(t *testing.T) {
	t.Parallel()
	a := simnode.State{State: &state.State{}}
	secret := func(n byte) state.Secret { return slices.Repeat(state.Secret{n}, 32) }
	if keys, err := stickyKeys(nil, secret(9)); err != nil || keys == nil {
		t.Error("no encryption key before the key ring exists", err)
	}
	for ring := state.StickyKeyRing; ring <= state.TLSTicketKeyRing; ring++ {
		for n := range byte(4) {
			a.MustApply(t, &state.CreateKey{Ring: ring, ID: uint16(n), Secret: secret(n)})
			if n < 3 {
				a.MustApply(t, &state.ActivateKey{Ring: ring, ID: uint16(n)})
			}
		}
	}
	keys, err := stickyKeys(a.State.KeyRing(state.StickyKeyRing), secret(9))
	if err != nil || keys == nil {
		t.Error(err)
	}
	var order []byte
	for _, k := range ticketKeys(a.State.KeyRing(state.TLSTicketKeyRing)) {
		order = append(order, k[0])
	}
	if want := []byte{2, 1, 0, 3}; !slices.Equal(order, want) {
		t.Errorf("ticket key order = %v, want %v", order, want)
	}
	if got := ticketKeys(nil); got != nil {
		t.Error(got)
	}
	if _, err := stickyKeys(state.KeyRing{{ID: 7, State: state.KeyActive, Secret: secret(1)[:31]}}, nil); err == nil ||
		err.Error() != "sticky key 7 has 31 bytes, not 32" {
		t.Error(err)
	}
}
