package consensus

import "github.com/weir-lb/weir/config"

// ServerID is the stable identity of a server line. The balancer derives it from the upstream's name and the server as
// configured.
type ServerID uint64

// Edits holds the committed runtime changes of one upstream.
type Edits struct {
	Modified uint64                            `json:"modified"`         // index of the last change
	Last     uint64                            `json:"last,omitempty"`   // highest position assigned so far; see Addition.Created
	Seeded   bool                              `json:"seeded,omitempty"` // its state file has been imported into Added
	Added    table[ServerID, Addition]         `json:"added,omitempty"`
	Changed  table[ServerID, Changed]          `json:"changed,omitempty"`
	Removed  table[ServerID, Removal]          `json:"removed,omitempty"`
	Orders   table[ServerID, AdminStateRecord] `json:"orders,omitempty"`
}

// Addition is a server that was added at runtime.
type Addition struct {
	Created  uint64            `json:"created"` // its position among the added servers
	Modified uint64            `json:"modified"`
	Server   config.ServerLine `json:"server"`
}

// Changed holds the accumulated edits of a configured server line.
type Changed struct {
	Modified uint64            `json:"modified"`
	Edit     config.ServerEdit `json:"edit"`
}

// Removal marks a configured server line as removed.
type Removal struct {
	Modified uint64 `json:"modified"`
	Who      string `json:"who,omitempty"`
}

// AdminState is the administrative state that an operator sets for a server.
type AdminState string

// The admin states. AdminStateNone clears the state.
const (
	AdminStateNone  AdminState = ""
	AdminStateUp    AdminState = "up"
	AdminStateDrain AdminState = "drain"
	AdminStateDown  AdminState = "down"
)

// AdminStateRecord is an admin state together with who set it, when and why.
type AdminStateRecord struct {
	Kind     AdminState `json:"kind"`
	Who      string     `json:"who,omitempty"`
	Why      string     `json:"why,omitempty"`
	Since    int64      `json:"since"` // log time, in Unix milliseconds
	Modified uint64     `json:"modified"`
	Address  string     `json:"address,omitempty"` // set by SetAddressState only
}

// Upstreams calls f with the runtime changes of each upstream, sorted by key.
func (s *State) Upstreams(f func(key config.UpstreamKey, e Edits)) {
	for key, e := range s.upstreams.All() {
		f(key, *e)
	}
}

// Upstream returns the runtime changes of one upstream.
func (s *State) Upstream(key config.UpstreamKey) (Edits, bool) { return s.upstreams.Get(key) }

// Each calls f with every entry, sorted by key.
func (t table[K, V]) Each(f func(key K, value V)) {
	for key, value := range t.All() {
		f(key, *value)
	}
}

// ModifiedAt returns the log index of a server's last change, or 0 if there was none.
func (e *Edits) ModifiedAt(id ServerID) uint64 {
	a, _ := e.Added.Get(id)
	c, _ := e.Changed.Get(id)
	r, _ := e.Removed.Get(id)
	o, _ := e.Orders.Get(id)
	return max(a.Modified, c.Modified, r.Modified, o.Modified)
}

func (e *Edits) isEmpty() bool {
	return !e.Seeded && len(e.Added)+len(e.Changed)+len(e.Removed)+len(e.Orders) == 0
}
