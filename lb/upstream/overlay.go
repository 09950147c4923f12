package upstream

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/weir-lb/weir/config"
)

// Overlay holds the committed runtime changes to the servers of all upstreams. It is applied on top of the
// configuration. Entries for unknown upstreams or lines have no effect until those exist.
type Overlay struct {
	// Index increases with every change to the overlay.
	Index     uint64
	Upstreams map[config.UpstreamKey]ServerEdits
}

// ServerEdits is the part of an Overlay for one upstream. The configuration may differ between nodes, so edits refer to
// server lines by ID, never by position. Once applied, ServerEdits must not be modified except by appending to Added.
type ServerEdits struct {
	// ReplacesStateFile means that the servers in the upstream's state file are ignored, because Added holds the
	// complete list.
	ReplacesStateFile bool
	// Added lists servers added at run time. They follow the configured server lines in ChangeIndex order; keeping them
	// sorted is faster. An added server with the ID of a configured line replaces that line.
	Added []AddedServer
	// Changed holds runtime changes to the parameters of server lines, such as weight, by Server.LineID.
	Changed map[ServerID]config.ServerEdit
	// Removed holds the IDs of the server lines that were removed at run time.
	Removed map[ServerID]bool
	// AdminStates holds the operator's overrides, by Peer.AdminStateKey or Server.LineID.
	AdminStates map[ServerID]AdminState
}

// AddedServer is a server that was added at run time.
type AddedServer struct {
	ChangeIndex uint64 // sequence number of the change that added the server
	Server      Server // has either Addrs or a DNS query
	// ID is the Server's LineID, or zero to compute it on demand.
	ID ServerID
}

func (a *AddedServer) lineID(upstream config.UpstreamKey) ServerID {
	if a.ID != 0 {
		return a.ID
	}
	return a.Server.LineID(upstream)
}

// sameServers reports whether e and o are equal apart from admin states.
func (e *ServerEdits) sameServers(o *ServerEdits) bool {
	return e.ReplacesStateFile == o.ReplacesStateFile && equalAddedServers(e.Added, o.Added) &&
		reflect.DeepEqual(e.Changed, o.Changed) && maps.Equal(e.Removed, o.Removed)
}

// equalAddedServers reports whether two lists are equal. Usually they are the same slice or differ in length.
func equalAddedServers(a, b []AddedServer) bool {
	if len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return true
	}
	return slices.EqualFunc(a, b, func(x, y AddedServer) bool { return x.ChangeIndex == y.ChangeIndex && x.Server.equal(&y.Server) })
}

// applyTo returns the servers of cfg with the edits applied, without side effects. Edits that are invalid or
// unsupported by the balancing method are skipped, because they may have been made against another configuration. An
// upstream without Config.AllowNoServers is not editable, so its servers are returned unchanged.
func (e *ServerEdits) applyTo(cfg *Config) []Server {
	configured := cfg.Servers
	switch {
	case !cfg.AllowNoServers:
		return configured
	case cfg.FromStateFile && e.ReplacesStateFile:
		configured = nil
	case len(e.Added) == 0 && len(e.Changed) == 0 && len(e.Removed) == 0:
		return configured
	}
	added := e.Added
	if byIndex := func(a, b AddedServer) int { return cmp.Compare(a.ChangeIndex, b.ChangeIndex) }; !slices.IsSortedFunc(added, byIndex) {
		added = slices.SortedStableFunc(slices.Values(added), byIndex)
	}
	ids := lineIDs(configured, cfg.Key)
	// replacements maps a configured line's ID to the index in added that replaces it; placed marks the indexes already used.
	replacements := map[ServerID]int{}
	placed := map[int]bool{}
	for i := range added {
		if len(ids) > 0 && ids[added[i].lineID(cfg.Key)] {
			replacements[added[i].lineID(cfg.Key)] = i
		}
	}
	lines := make([]Server, 0, len(configured)+len(added))
	for _, line := range configured {
		id := line.LineID(cfg.Key)
		if e.Removed[id] {
			continue
		}
		if i, ok := replacements[id]; ok && !placed[i] {
			line = added[i].Server.validOrFallback(line, &cfg.Method)
			placed[i] = true
		}
		if edit, ok := e.Changed[id]; ok {
			changed := line
			changed.ApplyEdit(&edit)
			line = changed.validOrFallback(line, &cfg.Method)
		}
		lines = append(lines, line)
	}
	for i := range added {
		if !placed[i] && added[i].Server.isValidFor(&cfg.Method) {
			lines = append(lines, added[i].Server)
		}
	}
	return lines
}

func lineIDs(lines []Server, upstream config.UpstreamKey) map[ServerID]bool {
	ids := make(map[ServerID]bool, len(lines))
	for i := range lines {
		ids[lines[i].LineID(upstream)] = true
	}
	return ids
}

// validOrFallback returns s if it is valid for method m, and fallback otherwise.
func (s Server) validOrFallback(fallback Server, m *config.BalancingMethod) Server {
	if s.isValidFor(m) {
		return s
	}
	return fallback
}
