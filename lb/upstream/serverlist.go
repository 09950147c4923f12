package upstream

import (
	"maps"
	"reflect"
	"slices"
)

// serverList is the ordered list of configured servers with the edits applied. It is immutable, but the next list may
// append to the same backing array.
type serverList struct {
	lines         []Server
	needsDNS      bool              // some line must be resolved through DNS
	lastIndex     uint64            // highest Addition.Index
	configuredIDs map[ServerID]bool // IDs of the configured lines; computed lazily
}

// effectiveList returns the server list for file and edits, building it if needed.
func (s *sources) effectiveList() *serverList {
	if s.list == nil {
		l := &serverList{lines: s.edits.applyTo(&s.file)}
		for i := range l.lines {
			l.needsDNS = l.needsDNS || l.lines[i].needsDNS()
		}
		for i := range s.edits.Added {
			l.lastIndex = max(l.lastIndex, s.edits.Added[i].Index)
		}
		s.list = l
	}
	return s.list
}

// lines returns the configured servers with the edits applied. The slice is clipped, so appending to it copies.
func (s *sources) lines() []Server { return slices.Clip(s.effectiveList().lines) }

// setConfig replaces both the configuration and the edits.
func (s *sources) setConfig(file Config, e Edits) {
	e.AdminStates = e.ordersWithRoutes(&file)
	s.file, s.edits, s.list = file, e, nil
}

// ordersWithRoutes returns the admin states, each also under the ID that a line of the file has since its route was edited.
// They are stored under the ID of the line as written.
func (e *Edits) ordersWithRoutes(file *Config) map[ServerID]AdminState {
	orders := e.AdminStates
	for id, edit := range e.Changed {
		order, set := e.AdminStates[id]
		if !set || edit.Route == nil {
			continue
		}
		if i := slices.IndexFunc(file.Servers, func(s Server) bool { return s.LineID(file.Key) == id }); i >= 0 {
			line := file.Servers[i]
			line.Route = *edit.Route
			orders = maps.Clone(orders)
			orders[line.LineID(file.Key)] = order
		}
	}
	return orders
}

// setEdits replaces the edits. If e only appends additions, the cost is proportional to the number of new ones.
func (s *sources) setEdits(e Edits) {
	before, l := s.edits, s.list
	s.setConfig(s.file, e)
	if l == nil || !s.file.AllowEmpty || !before.isPrefixOf(&e) {
		return
	}
	next := *l
	if next.configuredIDs == nil {
		next.configuredIDs = lineIDs(s.file.Servers, s.file.Key)
	}
	for i := len(before.Added); i < len(e.Added); i++ {
		a := &e.Added[i]
		if a.Index < next.lastIndex || next.configuredIDs[a.lineID(s.file.Key)] {
			return // it does not belong at the end
		}
		next.lastIndex = a.Index
		if a.Server.isValidFor(&s.file.Method) {
			next.lines, next.needsDNS = append(next.lines, a.Server), next.needsDNS || a.Server.needsDNS()
		}
	}
	s.list = &next
}

// isPrefixOf reports whether o equals e except for appended additions. e must have at least one addition. Slices with
// the same backing array are assumed to share their prefix.
func (e *Edits) isPrefixOf(o *Edits) bool {
	n := len(e.Added)
	return n > 0 && len(o.Added) >= n && &e.Added[0] == &o.Added[0] && e.Seeded == o.Seeded &&
		reflect.DeepEqual(e.Changed, o.Changed) && maps.Equal(e.Removed, o.Removed)
}
