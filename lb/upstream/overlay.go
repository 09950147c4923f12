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
	Upstreams map[config.UpstreamKey]Edits
}

// Edits is the part of an Overlay for one upstream. The configuration may differ between nodes, so edits refer to
// server lines by ID, never by position. Once applied, Edits must not be modified except by appending to Added.
type Edits struct {
	// Seeded means that Added holds all servers of an upstream with a state file, and the file's contents are obsolete.
	Seeded bool
	// Added lists servers added at run time. They follow the configured lines in Index order; keeping them sorted is
	// faster. An addition with the ID of a configured line replaces that line.
	Added []Addition
	// Changed holds parameter changes by Server.LineID.
	Changed map[ServerID]config.ServerEdit
	// Removed holds the IDs of removed lines.
	Removed map[ServerID]bool
	// AdminStates holds the operator's overrides, by Peer.AdminID or line ID.
	AdminStates map[ServerID]AdminState
}

// Addition is a server that was added at run time.
type Addition struct {
	Index  uint64 // position in the order of all changes
	Server Server // has either Addrs or a DNS query
	// ID is the Server's LineID, or zero to compute it on demand.
	ID ServerID
}

func (a *Addition) lineID(upstream config.UpstreamKey) ServerID {
	if a.ID != 0 {
		return a.ID
	}
	return a.Server.LineID(upstream)
}

// sameServers reports whether e and o are equal apart from admin states.
func (e *Edits) sameServers(o *Edits) bool {
	return e.Seeded == o.Seeded && sameAdditions(e.Added, o.Added) && reflect.DeepEqual(e.Changed, o.Changed) && maps.Equal(e.Removed, o.Removed)
}

// sameAdditions reports whether two lists are equal. Usually they are the same slice or differ in length.
func sameAdditions(a, b []Addition) bool {
	if len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return true
	}
	return slices.EqualFunc(a, b, func(x, y Addition) bool { return x.Index == y.Index && x.Server.equal(&y.Server) })
}

// applyTo returns the servers of cfg with the edits applied, without side effects. Edits that are invalid or
// unsupported by the method are skipped, because they may have been made against another configuration. Upstreams
// without AllowEmpty are never edited.
func (e *Edits) applyTo(cfg *Config) []Server {
	configured := cfg.Servers
	switch {
	case !cfg.AllowEmpty:
		return configured
	case cfg.FromState && e.Seeded:
		configured = nil
	case len(e.Added) == 0 && len(e.Changed) == 0 && len(e.Removed) == 0:
		return configured
	}
	added := e.Added
	if byIndex := func(a, b Addition) int { return cmp.Compare(a.Index, b.Index) }; !slices.IsSortedFunc(added, byIndex) {
		added = slices.SortedStableFunc(slices.Values(added), byIndex)
	}
	ids := lineIDs(configured, cfg.Key)
	replacements, placed := map[ServerID]int{}, map[int]bool{} // indexes into added: by replaced line, and those already used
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
			line = added[i].Server.validOr(line, &cfg.Method)
			placed[i] = true
		}
		if edit, ok := e.Changed[id]; ok {
			changed := line
			changed.Edit(&edit)
			line = changed.validOr(line, &cfg.Method)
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

// validOr returns s if it is valid for method m, and fallback otherwise.
func (s Server) validOr(fallback Server, m *config.Method) Server {
	if s.isValidFor(m) {
		return s
	}
	return fallback
}
