package consensus

import "github.com/weir-lb/weir/config"

// Target identifies the server that a command applies to.
type Target struct {
	Upstream config.UpstreamKey `json:"upstream"`
	ID       ServerID           `json:"id"`
	// Written is set if the proposing node's configuration has a server line with this ID. It is required to edit or
	// remove a server that was not added at runtime.
	Written bool `json:"written,omitempty"`
	// IfModified, unless 0, is the Edits.ModifiedAt value that the caller read. The command is rejected if the server
	// has changed since.
	IfModified uint64 `json:"if_modified,omitempty"`
}

// loadEdits returns a copy of the edits of t's upstream. It fails if t is incomplete or IfModified does not match.
func (t *Target) loadEdits(d *draft) (Edits, *refusal) {
	e, _ := d.upstreams.Get(t.Upstream)
	switch at := e.ModifiedAt(t.ID); {
	case t.Upstream == "" || t.ID == 0:
		return e, refuse(Invalid, "a server is named by its upstream and its id")
	case t.IfModified != 0 && t.IfModified != at:
		return e, refuse(Conflict, "the server was changed at %d, not at %d", at, t.IfModified)
	}
	return e, nil
}

// storeEdits replaces the edits of t's upstream.
func (t *Target) storeEdits(d *draft, e Edits) {
	e.Modified = d.index
	if e.isEmpty() {
		d.upstreams = d.upstreams.without(t.Upstream)
		return
	}
	d.upstreams = d.upstreams.with(t.Upstream, e)
}

// exists reports whether the target server exists.
func (t *Target) exists(e *Edits) bool {
	_, added := e.Added.Get(t.ID)
	_, changed := e.Changed.Get(t.ID)
	_, removed := e.Removed.Get(t.ID)
	return t.Written && !removed || added || changed && !removed
}

// AddServer adds a server. If the server was added before, it gets the new parameters and keeps its position.
type AddServer struct {
	Target
	Server config.ServerLine `json:"server"`
}

func (a *AddServer) apply(d *draft) *refusal {
	e, r := a.loadEdits(d)
	if r == nil {
		r = validateServer(&a.Server)
	}
	if r != nil {
		return r
	}
	n := Addition{Created: max(d.index, e.Last+1), Modified: d.index, Server: a.Server} // servers added in one batch share an index
	if old, ok := e.Added.Get(a.ID); ok {
		switch {
		case old.Server == a.Server:
			return nil
		case old.Server.Address != a.Server.Address || old.Server.Service != a.Server.Service:
			return refuse(Exists, "server %q has the id of %q", a.Server.Address, old.Server.Address)
		}
		n.Created = old.Created
	}
	e.Last = max(e.Last, n.Created)
	e.Added = e.Added.with(a.ID, n)
	e.Removed = e.Removed.without(a.ID)
	e.Changed = e.Changed.without(a.ID) // the addition supersedes earlier edits
	a.storeEdits(d, e)
	return nil
}

// validateServer runs the checks that do not depend on the upstream.
func validateServer(s *config.ServerLine) *refusal {
	if s.Address == "" {
		return refuse(Invalid, "a server has a name")
	}
	if err := s.Check(); err != nil {
		return refuse(Invalid, "server %q: %v", s.Address, err)
	}
	return nil
}

// EditServer changes parameters of a server.
type EditServer struct {
	Target
	Edit config.ServerEdit `json:"edit"`
	// NewID is the new ID of an added server, if changing its route changes its ID.
	NewID ServerID `json:"new_id,omitempty"`
}

func (c *EditServer) apply(d *draft) *refusal {
	e, r := c.loadEdits(d)
	if r != nil {
		return r
	}
	added, ok := e.Added.Get(c.ID)
	switch {
	case ok:
		return c.applyToAdded(d, e, added)
	case !c.exists(&e):
		return refuse(Missing, "upstream %q has no such server", c.Upstream)
	}
	old, _ := e.Changed.Get(c.ID)
	merged, line := old.Edit.Merge(&c.Edit), config.ServerLine{Address: "line", ServerParams: config.DefaultServerParams()}
	line.Edit(&merged)
	if r := validateServer(&line); r != nil {
		return r
	}
	e.Changed = e.Changed.with(c.ID, Changed{Modified: d.index, Edit: merged})
	c.storeEdits(d, e)
	return nil
}

func (c *EditServer) applyToAdded(d *draft, e Edits, a Addition) *refusal {
	id := c.ID
	if c.NewID != 0 && c.NewID != id {
		if e.ModifiedAt(c.NewID) != 0 {
			return refuse(Exists, "upstream %q has a server with this route", c.Upstream)
		}
		id = c.NewID
	}
	a.Modified = d.index
	a.Server.Edit(&c.Edit)
	if r := validateServer(&a.Server); r != nil {
		return r
	}
	e.Added = e.Added.without(c.ID).with(id, a)
	if o, ok := e.Orders.Get(c.ID); ok {
		e.Orders = e.Orders.without(c.ID).with(id, o)
	}
	c.storeEdits(d, e)
	return nil
}

// RemoveServer removes an added or configured server, along with its edits and admin state.
type RemoveServer struct {
	Target
}

func (c *RemoveServer) apply(d *draft) *refusal {
	e, r := c.loadEdits(d)
	if r != nil {
		return r
	}
	if !c.exists(&e) {
		return refuse(Missing, "upstream %q has no such server", c.Upstream)
	}
	_, added := e.Added.Get(c.ID)
	e.Added, e.Changed, e.Orders = e.Added.without(c.ID), e.Changed.without(c.ID), e.Orders.without(c.ID)
	if c.Written || !added {
		e.Removed = e.Removed.with(c.ID, Removal{Modified: d.index, Who: d.actor})
	}
	c.storeEdits(d, e)
	return nil
}

// RestoreServer undoes the removal and the edits of a server line, so that it matches the configuration again.
type RestoreServer struct {
	Target
}

func (c *RestoreServer) apply(d *draft) *refusal {
	e, r := c.loadEdits(d)
	if r != nil {
		return r
	}
	e.Changed, e.Removed = e.Changed.without(c.ID), e.Removed.without(c.ID)
	c.storeEdits(d, e)
	return nil
}

// GiveOrder sets or clears the admin state of a server line or one of its peers. The actor and the reason are stored
// with it.
type GiveOrder struct {
	Target
	Kind AdminState `json:"kind"`
	Why  string     `json:"why,omitempty"`
}

func (c *GiveOrder) apply(d *draft) *refusal { return c.set(d, "") }

func (c *GiveOrder) set(d *draft, address string) *refusal {
	e, r := c.loadEdits(d)
	if r != nil {
		return r
	}
	switch c.Kind {
	case AdminStateNone:
		e.Orders = e.Orders.without(c.ID)
	case AdminStateUp, AdminStateDrain, AdminStateDown:
		// The server need not exist: peers come and go with DNS answers, and the admin state applies once the peer
		// appears.
		e.Orders = e.Orders.with(c.ID, AdminStateRecord{Kind: c.Kind, Who: d.actor, Why: c.Why, Since: d.now, Modified: d.index, Address: address})
	default:
		return refuse(Invalid, "no order %q", c.Kind)
	}
	c.storeEdits(d, e)
	return nil
}
