package consensus

// SetAddressState sets the admin state of one address that an SRV record, or a server line with a route, resolves to.
// It has a higher level than GiveOrder because older versions would store the state and still send requests to the
// address.
type SetAddressState struct {
	GiveOrder
	Address string `json:"address"`
}

func (c *SetAddressState) apply(d *draft) *refusal { return c.set(d, c.Address) }

// adminStateChange returns the lowest-level change that sets a's admin state.
func (a *ServerOverrides) adminStateChange(t Target) Change {
	order := GiveOrder{Target: t, Kind: a.Order, Why: a.Why}
	if a.Address == "" {
		return &order
	}
	return &SetAddressState{order, a.Address}
}

// hasAddressState reports whether s holds an admin state set by SetAddressState.
func (s *State) hasAddressState() bool {
	for _, e := range s.upstreams.All() {
		for _, o := range e.Orders.All() {
			if o.Address != "" {
				return true
			}
		}
	}
	return false
}

// IDs returns the servers and addresses that have runtime changes, sorted.
func (e *Edits) IDs() []ServerID { return e.changedIDs(&Edits{}) }

// Reset returns the changes that remove all runtime overrides of the server that t names.
func (e *Edits) Reset(t Target) Batch {
	now := e.Overrides(t.ID)
	t.IfModified = e.ModifiedAt(t.ID)
	return new(ServerOverrides).changesFrom(&now, t)
}
