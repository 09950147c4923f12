package consensus

import "github.com/weir-lb/weir/config"

// ServerID is the stable identity of a server line, as the balancer computes
// it from the upstream's name and the server as written.
type ServerID uint64

// Edits are what has been agreed on about one upstream.
type Edits struct {
	Modified uint64                    `json:"modified"`         // index of the last change
	Last     uint64                    `json:"last,omitempty"`   // the latest place that was given to a server, see Addition.Created
	Seeded   bool                      `json:"seeded,omitempty"` // the servers of its state file are among Added
	Added    table[ServerID, Addition] `json:"added,omitempty"`
	Changed  table[ServerID, Changed]  `json:"changed,omitempty"`
	Removed  table[ServerID, Removal]  `json:"removed,omitempty"`
	Orders   table[ServerID, Order]    `json:"orders,omitempty"`
}

// Addition is a server that no configuration names.
type Addition struct {
	Created  uint64            `json:"created"` // its place among the others
	Modified uint64            `json:"modified"`
	Server   config.ServerLine `json:"server"`
}

// Changed is the sum of the edits of a line in the configuration.
type Changed struct {
	Modified uint64            `json:"modified"`
	Edit     config.ServerEdit `json:"edit"`
}

// Removal takes a line of the configuration out.
type Removal struct {
	Modified uint64 `json:"modified"`
	Who      string `json:"who,omitempty"`
}

// OrderKind is what an operator orders a server to be.
type OrderKind string

// The orders. OrderNone takes an order back.
const (
	OrderNone  OrderKind = ""
	OrderUp    OrderKind = "up"
	OrderDrain OrderKind = "drain"
	OrderDown  OrderKind = "down"
)

// Order is an operator's.
type Order struct {
	Kind     OrderKind `json:"kind"`
	Who      string    `json:"who,omitempty"`
	Why      string    `json:"why,omitempty"`
	Since    int64     `json:"since"` // the log's time, Unix milliseconds
	Modified uint64    `json:"modified"`
	Address  string    `json:"address,omitempty"` // set by SetAddressState only
}

// Upstreams calls f with what has been agreed on about each upstream, in the
// order of their keys.
func (s *State) Upstreams(f func(key config.UpstreamKey, e Edits)) {
	for key, e := range s.upstreams.All() {
		f(key, *e)
	}
}

// Upstream returns what has been agreed on about one upstream.
func (s *State) Upstream(key config.UpstreamKey) (Edits, bool) { return s.upstreams.Get(key) }

// Each calls f with every entry, sorted by key.
func (t table[K, V]) Each(f func(key K, value V)) {
	for key, value := range t.All() {
		f(key, *value)
	}
}

// ModifiedAt is the index of the last change of a server, 0 if there was none.
func (e *Edits) ModifiedAt(id ServerID) uint64 {
	a, _ := e.Added.Get(id)
	c, _ := e.Changed.Get(id)
	r, _ := e.Removed.Get(id)
	o, _ := e.Orders.Get(id)
	return max(a.Modified, c.Modified, r.Modified, o.Modified)
}

func (e *Edits) empty() bool {
	return !e.Seeded && len(e.Added)+len(e.Changed)+len(e.Removed)+len(e.Orders) == 0
}
