package upstream

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/weir-lb/weir/config"
)

// Overlay is what has been agreed on at run time about the servers of all
// upstreams, over the lines of the configuration. What it says of upstreams and
// lines that are not there has no effect until they are.
type Overlay struct {
	// Index grows with every change of the overlay.
	Index     uint64
	Upstreams map[config.UpstreamKey]Edits
}

// Edits are the part of an Overlay that concerns one upstream. They are laid
// over a configuration that may differ from node to node, so each of them is
// about a server line by its id, never by its position. They do not change once
// they were laid over an upstream, but for what is appended to Added.
type Edits struct {
	// Seeded says that Added are all servers of an upstream whose lines are in
	// a state file: what the file says besides is out of date.
	Seeded bool
	// Added are servers that no configuration names. Whatever their order
	// here, that of their indexes counts, behind the lines of the file; to have
	// them in it is quicker. One with the id of a line takes the place of that line.
	Added []Addition
	// Changed are parameters of lines, by Server.LineID.
	Changed map[ServerID]config.ServerEdit
	// Removed are lines that are left out.
	Removed map[ServerID]bool
	// Orders are the operator's, by Peer.AdminID or by the id of a whole line.
	Orders map[ServerID]Order
}

// Addition is a server that was added at run time.
type Addition struct {
	Index  uint64 // when, in the order of all changes
	Server Server // with addresses or a Question
	// ID is the Server's LineID; zero: it is worked out where it is needed.
	ID ServerID
}

// lineID returns the id of the line in an upstream.
func (a *Addition) lineID(upstream config.UpstreamKey) ServerID {
	if a.ID != 0 {
		return a.ID
	}
	return a.Server.LineID(upstream)
}

// sameServers reports whether e and o differ in nothing but orders.
func (e *Edits) sameServers(o *Edits) bool {
	return e.Seeded == o.Seeded && sameAdditions(e.Added, o.Added) && reflect.DeepEqual(e.Changed, o.Changed) && maps.Equal(e.Removed, o.Removed)
}

// sameAdditions reports whether two lists are equal. Mostly they are one, or of
// different length.
func sameAdditions(a, b []Addition) bool {
	if len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return true
	}
	return slices.EqualFunc(a, b, func(x, y Addition) bool { return x.Index == y.Index && x.Server.equal(&y.Server) })
}

// over lays the edits over the lines of a configuration. It has no side
// effects. An edit that the method, or sense, does not allow is left out: the
// configuration in which it was made may have been another one. An upstream
// that may not be empty is not edited at all.
func (e *Edits) over(cfg *Config) []Server {
	written := cfg.Servers
	switch {
	case !cfg.AllowEmpty:
		return written
	case cfg.FromState && e.Seeded:
		written = nil
	case len(e.Added) == 0 && len(e.Changed) == 0 && len(e.Removed) == 0:
		return written
	}
	added := e.Added
	if byIndex := func(a, b Addition) int { return cmp.Compare(a.Index, b.Index) }; !slices.IsSortedFunc(added, byIndex) {
		added = slices.SortedStableFunc(slices.Values(added), byIndex)
	}
	ids := lineIDs(written, cfg.Key)
	instead, placed := map[ServerID]int{}, map[int]bool{} // positions in added: for a line, and those that have its place
	for i := range added {
		if len(ids) > 0 && ids[added[i].lineID(cfg.Key)] {
			instead[added[i].lineID(cfg.Key)] = i
		}
	}
	lines := make([]Server, 0, len(written)+len(added))
	for _, line := range written {
		id := line.LineID(cfg.Key)
		if e.Removed[id] {
			continue
		}
		if i, ok := instead[id]; ok && !placed[i] {
			line = added[i].Server.orElse(line, &cfg.Method)
			placed[i] = true
		}
		if edit, ok := e.Changed[id]; ok {
			changed := line
			changed.Edit(&edit)
			line = changed.orElse(line, &cfg.Method)
		}
		lines = append(lines, line)
	}
	for i := range added {
		if !placed[i] && added[i].Server.fits(&cfg.Method) {
			lines = append(lines, added[i].Server)
		}
	}
	return lines
}

// lineIDs returns the ids of lines.
func lineIDs(lines []Server, upstream config.UpstreamKey) map[ServerID]bool {
	ids := make(map[ServerID]bool, len(lines))
	for i := range lines {
		ids[lines[i].LineID(upstream)] = true
	}
	return ids
}

// orElse returns s where it fits a method, else what it was to replace.
func (s Server) orElse(former Server, m *config.Method) Server {
	if s.fits(m) {
		return s
	}
	return former
}
