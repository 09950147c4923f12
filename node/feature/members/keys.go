package members

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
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
	s := svc.cluster.State()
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

// rotateKeys generates a new key for each named key ring or, if rings is empty, for those that rotate periodically. It skips a ring
// whose previous rotation is unfinished, unless the ring is named. The leader activates the keys; see consensus/keys.go.
// The ticket ring is replaced at once instead.
func (svc *Service) rotateKeys(ctx context.Context, w admin.WriteOptions, rings []string) (admin.Result, error) {
	standalone := svc.cluster.Config() == nil
	named := len(rings) > 0
	if !named {
		rings = []string{"sticky", "ticket", "gossip"}
		if standalone {
			rings = rings[:2]
		}
	}
	if standalone && slices.ContainsFunc(rings, connectsNodes) {
		return admin.Result{}, svc.env.RequireCluster()
	}
	rotated := rings
	result, err := svc.writer.PlanAndPropose(ctx, w, &state.Command{}, func() (state.Change, error) {
		if _, repeated := svc.writer.WriteResult(w.RequestID); repeated {
			rotated = rings
			return &state.Batch{}, nil // PlanAndPropose returns the original result
		}
		var batch state.Batch
		var unfinished error
		rotated = nil
		for _, name := range rings {
			kind := keyRingKindsByName()[name]
			ring := svc.cluster.State().KeyRing(kind)
			switch {
			case kind == state.TLSTicketKeyRing:
				batch = append(batch, replaceTicketKeys(ring)...)
			case slices.ContainsFunc(ring, isNextKey):
				unfinished = cmp.Or(unfinished, svc.unfinishedRotationError(name))
				continue
			default:
				key := consensus.NewKey(ring)
				batch = append(batch, &state.CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret})
			}
			rotated = append(rotated, name)
		}
		if unfinished != nil && named {
			rotated = rings // this node may learn only now that the request is a repeated one
			return nil, unfinished
		}
		return &batch, nil
	})
	if err != nil {
		return result, err
	}
	result.Rings = rotated
	svc.noteUnconfirmedNodes(ctx, &result, rings)
	return result, nil
}

func isNextKey(k state.Key) bool { return k.State == state.KeyNext }

// replaceTicketKeys returns the changes that leave a new key as the only one of the ticket ring. The key need not reach all nodes
// before it is used: without it, a client only makes a full handshake.
func replaceTicketKeys(ring state.KeyRing) state.Batch {
	const kind = state.TLSTicketKeyRing
	key := consensus.NewKey(ring)
	batch := state.Batch{&state.CreateKey{Ring: kind, ID: key.ID, Secret: key.Secret}, &state.ActivateKey{Ring: kind, ID: key.ID}}
	for _, old := range ring {
		drop := &state.DropKey{Ring: kind, ID: old.ID, Revoke: true}
		if isNextKey(old) {
			batch = slices.Insert(batch, 0, state.Change(drop)) // a ring has at most one next key
		} else {
			batch = append(batch, drop)
		}
	}
	return batch
}

// noteUnconfirmedNodes waits for the nodes to apply a rotation, and says in its result what follows for those that have not.
func (svc *Service) noteUnconfirmedNodes(ctx context.Context, result *admin.Result, rings []string) {
	var consequences []string
	if slices.Contains(rings, "ticket") {
		consequences = append(consequences, "such a node still accepts the old session tickets")
	}
	if slices.ContainsFunc(rings, connectsNodes) {
		consequences = append(consequences, `a new gossip key or secret would lock such a node out, so its activation may wait `+
			`until you repair the node or run "weir cluster remove"`)
	}
	if consequences == nil {
		return
	}
	if behind := svc.writer.UnconfirmedNodes(ctx, result.Index); len(behind) > 0 {
		result.Note = admin.NotInEffectNote(behind) // these include the nodes that the note has named so far
		result.AddNote(strings.Join(consequences, "; "))
	}
}

// connectsNodes reports whether nodes need the keys of the named ring to reach each other.
func connectsNodes(ring string) bool { return ring == "gossip" || ring == "secret" }

func (svc *Service) unfinishedRotationError(ring string) error {
	text := fmt.Sprintf("cannot rotate the %s key: the previous rotation is still waiting for all live nodes to receive its key", ring)
	if nodes := svc.env.OutOfSyncNodes(); len(nodes) > 0 {
		text += " (" + admin.DescribeNodes(nodes) + ")"
	}
	return &admin.Error{Code: admin.Conflict, Text: text}
}

func keyRingKindsByName() map[string]state.KeyRingKind {
	return map[string]state.KeyRingKind{
		"sticky": state.StickyKeyRing, "ticket": state.TLSTicketKeyRing, "gossip": state.GossipKeyRing, "secret": state.ClusterSecretRing,
	}
}
