package state

import "github.com/weir-lb/weir/config"

// ServerID is the stable identity of a server directive in an upstream block. The balancer derives it from the
// upstream's name and the server as configured.
type ServerID uint64

// UpstreamEdits holds the committed runtime changes of one upstream.
type UpstreamEdits struct {
	Modified     uint64 `json:"modified"`       // log index of the last change
	LastPosition uint64 `json:"last,omitempty"` // highest AddedServer.Position (sort order) assigned so far
	// The servers in the upstream's "state" file have been imported as added servers.
	Seeded      bool                                    `json:"seeded,omitempty"`
	Added       sortedTable[ServerID, AddedServer]      `json:"added,omitempty"`
	Edited      sortedTable[ServerID, EditedServer]     `json:"changed,omitempty"`
	Removed     sortedTable[ServerID, RemovedServer]    `json:"removed,omitempty"`
	AdminStates sortedTable[ServerID, AdminStateRecord] `json:"orders,omitempty"`
}

// AddedServer is a server that was added at runtime.
type AddedServer struct {
	Position uint64            `json:"created"` // sort order among the added servers
	Modified uint64            `json:"modified"`
	Server   config.ServerLine `json:"server"`
}

// EditedServer holds the accumulated edits of a configured server line.
type EditedServer struct {
	Modified uint64            `json:"modified"`
	Edit     config.ServerEdit `json:"edit"`
}

// RemovedServer marks a configured server line as removed.
type RemovedServer struct {
	Modified uint64 `json:"modified"`
	Actor    string `json:"who,omitempty"`
}

// AdminState is the state, such as down or drain, that an operator sets for an upstream server.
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
	State    AdminState `json:"kind"`
	Actor    string     `json:"who,omitempty"`
	Reason   string     `json:"why,omitempty"`
	Since    int64      `json:"since"` // when it was set, by the Raft log's timestamps, in Unix milliseconds
	Modified uint64     `json:"modified"`
	Address  string     `json:"address,omitempty"` // the resolved address, if the admin state applies to only that one
}

// EachUpstream calls f with the runtime changes of each upstream, sorted by key.
func (s *State) EachUpstream(f func(key config.UpstreamKey, e UpstreamEdits)) {
	s.upstreamEdits.Each(f)
}

// Upstream returns the runtime changes of one upstream.
func (s *State) Upstream(key config.UpstreamKey) (UpstreamEdits, bool) {
	return s.upstreamEdits.Get(key)
}

// LastChangeIndex returns the log index of a server's last change, or 0 if there was none.
func (e *UpstreamEdits) LastChangeIndex(id ServerID) uint64 {
	a, _ := e.Added.Get(id)
	c, _ := e.Edited.Get(id)
	r, _ := e.Removed.Get(id)
	o, _ := e.AdminStates.Get(id)
	return max(a.Modified, c.Modified, r.Modified, o.Modified)
}

func (e *UpstreamEdits) isEmpty() bool {
	return !e.Seeded && len(e.Added)+len(e.Edited)+len(e.Removed)+len(e.AdminStates) == 0
}

// ChangedServerIDs returns the servers and addresses that have runtime changes, sorted.
func (e *UpstreamEdits) ChangedServerIDs() []ServerID { return e.changedIDs(&UpstreamEdits{}) }

// ChangesToClearOverrides returns the changes that remove all runtime overrides of the server that t names.
func (e *UpstreamEdits) ChangesToClearOverrides(t Target) Batch {
	now := e.Overrides(t.ID)
	t.IfModified = e.LastChangeIndex(t.ID)
	return new(ServerOverrides).changesToRestore(&now, t)
}
