package compat

import (
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/members"
)

// nodeObject is a members.Member in /api/weir/1.
type nodeObject struct {
	Name       string    `json:"name"`
	ID         string    `json:"id"`
	Addr       string    `json:"address,omitempty"`
	State      string    `json:"state"`
	Since      time.Time `json:"since,omitzero"`
	Role       string    `json:"role"` // Raft role: leader, voter, learner or none; "alone" on a standalone node
	Self       bool      `json:"self"`
	ConfigDiff string    `json:"differs,omitempty"`
	members.NodeInfo
}

func nodeObjectOf(m members.Member) nodeObject {
	switch {
	case m.Self && m.Name == "": // a standalone node has no name
		m.Role = "alone"
	case m.Role == admin.RoleNonVoter:
		m.Role = "learner"
	}
	m.Info.Applied = max(m.Info.Applied, m.Applied)
	return nodeObject{
		Name:       m.DisplayName(),
		ID:         m.ID,
		Addr:       m.Addr,
		State:      m.Node.State(),
		Since:      m.Since.UTC().Truncate(time.Millisecond),
		Role:       m.Role,
		Self:       m.Self,
		ConfigDiff: m.ConfigDiff,
		NodeInfo:   m.Info,
	}
}

// keyRingObject is a members.KeyRing in /api/weir/1.
type keyRingObject struct {
	Name string          `json:"ring"`
	Keys []ringKeyObject `json:"keys"`
}

type ringKeyObject struct {
	ID    uint16    `json:"id"`
	Since time.Time `json:"since"`
	Use   string    `json:"use"` // what the key is used for: "seals" (encrypts and decrypts) or "opens" (only decrypts)
}

func keyRingObjectOf(r members.KeyRing) keyRingObject {
	ring := keyRingObject{Name: r.Name, Keys: []ringKeyObject{}}
	for _, k := range r.Keys {
		use := "opens"
		if k.State == "active" {
			use = "seals"
		}
		ring.Keys = append(ring.Keys, ringKeyObject{ID: k.ID, Since: k.Since.UTC(), Use: use})
	}
	return ring
}

// certificateObject is a certs.Info in /api/weir/1.
type certificateObject struct {
	Node     string    `json:"node"`
	Names    []string  `json:"names"`
	NotAfter time.Time `json:"not_after,omitzero"`
	Issuer   string    `json:"issuer"`
	File     string    `json:"file"`
	certs.State
}

func certificateObjectOf(c certs.Info) certificateObject {
	c.NextRenewal = c.NextRenewal.UTC()
	c.LastErrorAt = c.LastErrorAt.UTC()
	return certificateObject{Node: c.Node, Names: c.Names, NotAfter: c.NotAfter.UTC(), Issuer: c.Issuer, File: c.File, State: c.State}
}

// certRenewalResponse is the response to a renewal request.
type certRenewalResponse struct {
	Index uint64 `json:"index"` // Raft log index of the renewal request
}

// oldUpdate converts a server-sent event.
func oldUpdate(u admin.Update) admin.Update {
	if m, ok := u.Data.(members.Member); ok {
		u.Data = nodeObjectOf(m)
	}
	switch u.Name {
	case "config":
		u.Name = "configuration"
	case "stats":
		u.Name = "figures"
	}
	u.Data = Names.Value(u.Data)
	return u
}
