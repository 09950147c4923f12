package servers

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/statesync/overlay"
)

// serverLineIndex holds the lines that servers had in their files at some point of the change history, by ID. It starts
// with the active configuration, and goes back in time with each entry that it is given.
type serverLineIndex map[config.UpstreamKey]map[state.ServerID]config.ServerLine

// snapshots returns a server before and after entry. first and last are its records in entry. conf is its upstream, or nil if
// that no longer exists. Entries must be given newest first.
func (f serverLineIndex) snapshots(conf *config.Upstream, entry *state.HistoryEntry, first, last *state.ServerChange) (before, after *ServerSnapshot) {
	// The import of a state file and a new address for a server with a route turn a line of a file into an added server.
	replacesLine := entry.Actor == state.StateFileActor || (entry.Server != "" && entry.Undoes == 0 && entry.Action == "" && first == last)
	line := f.lineAt(conf, entry, first)
	if replacesLine || exists(&first.Before, &first.After) {
		before = buildServerSnapshot(&first.Before, line)
	}
	if last != first {
		line = f.lineAt(conf, entry, last)
	}
	if exists(&last.After, &last.Before) {
		after = buildServerSnapshot(&last.After, line)
	}
	return before, after
}

// exists reports whether a server was added or was in a file on one side of a change. The files cannot tell, because a state
// file also lists the servers that were added later.
func exists(side, otherSide *state.ServerOverrides) bool {
	return side.Added != nil || side.Edit != nil || otherSide.Added == nil
}

// lineAt returns the line that a server had in its file when entry changed it.
func (f serverLineIndex) lineAt(conf *config.Upstream, entry *state.HistoryEntry, server *state.ServerChange) config.ServerLine {
	lines := f[server.Upstream]
	if lines == nil {
		lines = configuredLinesByID(conf)
		f[server.Upstream] = lines
	}
	line, recorded := entry.Configured[server.ID]
	if !recorded {
		var known bool
		line, known = lines[server.ID]
		if !known {
			line.ServerParams = config.DefaultServerParams()
		}
	}
	// A state file is rewritten with each edit. If the line may be from after one, its earlier values are lost and left out.
	lastEdit := server.After.Edit
	if recorded {
		lastEdit = server.Before.Edit
	}
	older := line
	if conf != nil && conf.State != "" && lastEdit != nil {
		older.ResetIfEqual(lastEdit)
	}
	lines[server.ID] = older
	if recorded {
		return line
	}
	return older
}

// configuredLinesByID returns the server lines of u, which may be nil.
func configuredLinesByID(u *config.Upstream) map[state.ServerID]config.ServerLine {
	lines := map[state.ServerID]config.ServerLine{}
	if u == nil {
		return lines
	}
	for i := range u.Servers {
		line := u.Servers[i].Line()
		lines[overlay.ServerID(u.Key(), &line)] = line
	}
	return lines
}

// buildServerSnapshot returns a server's settings with the runtime overrides a. line is used unless the server was added at
// runtime. It returns nil for a removed server.
func buildServerSnapshot(a *state.ServerOverrides, line config.ServerLine) *ServerSnapshot {
	switch {
	case a.Added != nil:
		line = *a.Added
	case a.Removed:
		return nil
	}
	if a.Edit != nil {
		line.ApplyEdit(a.Edit)
	}
	return &ServerSnapshot{Server: line.Address, Parameters: line.NonDefaultParams(), AdminState: string(a.AdminState)}
}
