package consensus

// SetAddressState is GiveOrder for an address that an SRV record, or a server line with a route, resolves to. It has a
// level of its own because older versions would store the state and still send requests to the address.
type SetAddressState struct {
	GiveOrder
	Address string `json:"address"`
}

func (c *SetAddressState) apply(d *draft) *refusal { return c.set(d, c.Address) }

// orderChange returns the change of the lowest level that sets the admin state of a.
func (a *Agreed) orderChange(t Target) Change {
	order := GiveOrder{Target: t, Kind: a.Order, Why: a.Why}
	if a.Address == "" {
		return &order
	}
	return &SetAddressState{order, a.Address}
}

// hasAddressState reports whether SetAddressState has left anything in s.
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
func (e *Edits) IDs() []ServerID { return e.touched(&Edits{}) }

// Reset returns the steps that remove all runtime changes of the server that t names.
func (e *Edits) Reset(t Target) Batch {
	now := e.Agreed(t.ID)
	t.IfModified = e.ModifiedAt(t.ID)
	return new(Agreed).instead(&now, t)
}
