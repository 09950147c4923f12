package members

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
)

// KeyRing describes a ring of rotating keys, without their secrets.
type KeyRing struct {
	Name string    `json:"name"`
	Keys []KeyInfo `json:"keys"` // the ring's keys, oldest first
}

// KeyInfo describes one key of a ring.
type KeyInfo struct {
	ID    uint16    `json:"id"`
	State string    `json:"state"` // next, active or retiring
	Since time.Time `json:"since"`
}

// KeyRingNames returns the names of the key rings, in display order.
func KeyRingNames() []string { return []string{"sticky", "ticket", "gossip", "secret"} }

// KeyRings returns the key rings that have keys, without their secrets.
func (svc *Service) KeyRings() []KeyRing {
	list := []KeyRing{}
	s := svc.env.Cluster.State()
	for _, name := range KeyRingNames() {
		ring := KeyRing{Name: name}
		for _, k := range s.KeyRing(keyRingKindsByName()[name]) {
			ring.Keys = append(ring.Keys, KeyInfo{ID: k.ID, State: string(k.State), Since: time.UnixMilli(k.Since)})
		}
		if len(ring.Keys) > 0 {
			list = append(list, ring)
		}
	}
	return list
}

// RotateKeysRequest selects the key rings that get a new key. An empty list means the rings that rotate periodically.
type RotateKeysRequest struct {
	Rings []string `json:"key_rings"`
}

// Validate sorts the names, removes duplicates, and rejects unknown ones.
func (r *RotateKeysRequest) Validate() error {
	r.Rings = slices.Compact(slices.Sorted(slices.Values(r.Rings)))
	for _, ring := range r.Rings {
		if !slices.Contains(KeyRingNames(), ring) {
			return &admin.Error{Code: admin.BadRequest, Text: fmt.Sprintf("unknown key ring %q", ring), Known: KeyRingNames()}
		}
	}
	return nil
}

// rotateKeys generates a new key for each named key ring or, if rings is empty, for those that rotate periodically. The
// leader activates a new key once all live nodes have it.
func (svc *Service) rotateKeys(ctx context.Context, w admin.WriteOptions, rings []string) (admin.Result, error) {
	standalone := svc.env.Cluster.Config() == nil
	if len(rings) == 0 {
		rings = []string{"sticky", "ticket", "gossip"}
		if standalone {
			rings = rings[:2]
		}
	}
	if standalone && slices.ContainsFunc(rings, func(name string) bool { return name == "gossip" || name == "secret" }) {
		return admin.Result{}, svc.env.RequireCluster()
	}
	result, err := svc.env.PlanAndPropose(ctx, w, &state.Command{}, func() (state.Change, error) {
		var batch state.Batch
		for _, name := range rings {
			kind := keyRingKindsByName()[name]
			ring := svc.env.Cluster.State().KeyRing(kind)
			if slices.ContainsFunc(ring, func(k state.Key) bool { return k.State == state.KeyNext }) {
				return nil, admin.Errorf(admin.Conflict,
					"cannot rotate the %s key: the previous rotation is still waiting for all live nodes to receive its key", name)
			}
			key := consensus.NewKey(ring)
			batch = append(batch, &state.CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret})
		}
		return &batch, nil
	})
	if err == nil {
		result.Rings = rings
	}
	return result, err
}

func keyRingKindsByName() map[string]state.KeyRingKind {
	return map[string]state.KeyRingKind{
		"sticky": state.StickyKeyRing, "ticket": state.TLSTicketKeyRing, "gossip": state.GossipKeyRing, "secret": state.ClusterSecretRing,
	}
}
