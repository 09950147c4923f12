package upstream

import (
	"maps"
	"reflect"
	"slices"
)

// serverList is the ordered list of configured servers with the edits applied. It is immutable, but the next list may
// append to the same backing array.
type serverList struct {
	lines           []Server
	needsDNS        bool              // at least one server line must be resolved through DNS
	lastChangeIndex uint64            // highest AddedServer.ChangeIndex
	configuredIDs   map[ServerID]bool // IDs of the configured lines; computed lazily
}

// effectiveServerList returns the configured servers with the edits applied, building the list if needed.
func (s *poolInputs) effectiveServerList() *serverList {
	if s.cachedServerList == nil {
		l := &serverList{lines: s.edits.applyTo(&s.cfg)}
		for i := range l.lines {
			l.needsDNS = l.needsDNS || l.lines[i].needsDNS()
		}
		for i := range s.edits.Added {
			l.lastChangeIndex = max(l.lastChangeIndex, s.edits.Added[i].ChangeIndex)
		}
		s.cachedServerList = l
	}
	return s.cachedServerList
}

// serverLines returns the configured servers with the edits applied. The slice is clipped, so appending to it copies.
func (s *poolInputs) serverLines() []Server { return slices.Clip(s.effectiveServerList().lines) }

// setConfig replaces both the configuration and the edits.
func (s *poolInputs) setConfig(file Config, e ServerEdits) {
	e.AdminStates = e.adminStatesByLineID(&file)
	s.cfg = file
	s.edits = e
	s.cachedServerList = nil
}

// adminStatesByLineID returns the operator's overrides (AdminState) by server line ID. Changing route= at run time
// changes a line's ID, but its override stays stored under the original ID, so the result lists it under both IDs.
func (e *ServerEdits) adminStatesByLineID(file *Config) map[ServerID]AdminState {
	states := e.AdminStates
	for id, edit := range e.Changed {
		state, set := e.AdminStates[id]
		if !set || edit.Route == nil {
			continue
		}
		if i := slices.IndexFunc(file.Servers, func(s Server) bool { return s.LineID(file.Key) == id }); i >= 0 {
			line := file.Servers[i]
			line.Route = *edit.Route
			states = maps.Clone(states)
			states[line.LineID(file.Key)] = state
		}
	}
	return states
}

// setEdits replaces the edits. If e only appends servers to Added, the cost is proportional to the number of new ones.
func (s *poolInputs) setEdits(e ServerEdits) {
	before := s.edits
	l := s.cachedServerList
	s.setConfig(s.cfg, e)
	if l == nil || !s.cfg.AllowNoServers || !before.isPrefixOf(&e) {
		return
	}
	next := *l
	if next.configuredIDs == nil {
		next.configuredIDs = lineIDs(s.cfg.Servers, s.cfg.Key)
	}
	for i := len(before.Added); i < len(e.Added); i++ {
		a := &e.Added[i]
		if a.ChangeIndex < next.lastChangeIndex || next.configuredIDs[a.lineID(s.cfg.Key)] {
			return // The added server replaces a configured line or sorts before an earlier addition, so it cannot be appended; the list must be rebuilt.
		}
		next.lastChangeIndex = a.ChangeIndex
		if a.Server.isValidFor(&s.cfg.Method) {
			next.lines = append(next.lines, a.Server)
			next.needsDNS = next.needsDNS || a.Server.needsDNS()
		}
	}
	s.cachedServerList = &next
}

// isPrefixOf reports whether o equals e except for more servers appended to Added. e.Added must not be empty. Slices
// with the same backing array are assumed to share their prefix.
func (e *ServerEdits) isPrefixOf(o *ServerEdits) bool {
	n := len(e.Added)
	return n > 0 && len(o.Added) >= n && &e.Added[0] == &o.Added[0] && e.ReplacesStateFile == o.ReplacesStateFile &&
		reflect.DeepEqual(e.Changed, o.Changed) && maps.Equal(e.Removed, o.Removed)
}
