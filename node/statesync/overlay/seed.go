package overlay

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
)

// importBatchSize is the number of changes, two per server, in one command of a state file import. It is far below a
// command's size limit.
const importBatchSize = 500

// AllStateFilesImported reports whether no state file of conf is left to import.
func AllStateFilesImported(conf *config.Config, s *state.State) bool {
	return !slices.ContainsFunc(conf.Upstreams(), func(u *config.Upstream) bool { return needsStateFileImport(u, s) })
}

func needsStateFileImport(u *config.Upstream, s *state.State) bool {
	e, _ := s.Upstream(u.Key())
	return u.State != "" && len(u.Servers) > 0 && !e.Seeded
}

// StateFileImportBatches returns the commands, to be proposed in order, that import the servers of conf's state files into Raft. A
// node proposes them after forming a cluster or starting standalone, and when a reload adds a state file; the first
// node wins. After the import the files are only written. A command is rejected if an operator has changed one of its
// servers since s; the caller then retries with a newer state.
func StateFileImportBatches(conf *config.Config, s *state.State) (list []*state.Batch) {
	for _, u := range conf.Upstreams() {
		if needsStateFileImport(u, s) {
			e, _ := s.Upstream(u.Key())
			list = append(list, upstreamImportBatches(u, &e)...)
		}
	}
	return list
}

// upstreamImportBatches returns the commands that import one upstream's state file. The last command marks the file as
// imported; until then the file's lines still apply.
func upstreamImportBatches(u *config.Upstream, e *state.UpstreamEdits) (list []*state.Batch) {
	batch := &state.Batch{}
	seen := map[state.ServerID]bool{}
	for i := range u.Servers {
		s := u.Servers[i].Line()
		id := ServerID(u.Key(), &s)
		if seen[id] { // duplicate lines yield one server
			continue
		}
		seen[id] = true
		*batch = append(*batch, serverImportChanges(u.Key(), &s, e)...)
		if len(*batch) >= importBatchSize {
			list = append(list, batch)
			batch = &state.Batch{}
		}
	}
	*batch = append(*batch, &state.MarkStateFileImported{Upstream: u.Key(), Once: true})
	return append(list, batch)
}

// serverImportChanges returns the Raft changes that import one server line of a state file, together with its runtime
// edits. They are rejected if the server has been edited since the caller read e.
func serverImportChanges(name config.UpstreamKey, s *config.ServerLine, e *state.UpstreamEdits) []state.Change {
	at := state.Target{Upstream: name, ID: ServerID(name, s)}
	_, added := e.Added.Get(at.ID)
	_, removed := e.Removed.Get(at.ID)
	changed, _ := e.Edited.Get(at.ID)
	switch {
	case added || removed:
		return nil
	case e.LastChangeIndex(at.ID) == 0:
		return ConditionalAddServerBatch(at, s, e)
	}
	edit := &state.EditServer{Target: at, Edit: changed.Edit}
	if changed.Edit.Route != nil {
		line := *s
		line.Route = *changed.Edit.Route
		edit.NewID = ServerID(name, &line)
	}
	return append(ConditionalAddServerBatch(at, s, e), edit)
}

// IgnoredStateFileLines returns the addresses whose state file lines differ from the committed state, because the file was
// edited or is stale.
func IgnoredStateFileLines(u *config.Upstream, s *state.State) (list []string) {
	e, _ := s.Upstream(u.Key())
	for i := range u.Servers {
		line := u.Servers[i].Line()
		committed, found := e.Added.Get(ServerID(u.Key(), &line))
		// Ignore down and drain in the comparison below: they are stored separately, as the server's admin state.
		line.Down = committed.Server.Down
		line.Drain = committed.Server.Drain
		if u.State != "" && e.Seeded && (!found || line != committed.Server) {
			list = append(list, line.Address)
		}
	}
	return list
}

// ConditionalAddServerBatch returns a batch of changes that adds a server. The batch fails if that server was changed after e was
// read, such as by a concurrent add on another node.
func ConditionalAddServerBatch(at state.Target, s *config.ServerLine, e *state.UpstreamEdits) state.Batch {
	at.IfModified = e.LastChangeIndex(at.ID)
	if at.IfModified != 0 {
		return state.Batch{&state.AddServer{Target: at, Server: *s}}
	}
	// AddServer does not fail if the server exists, but a rename to an existing ID does. So add the server under a
	// temporary ID and rename it.
	temp := state.Target{Upstream: at.Upstream, ID: ^at.ID}
	return state.Batch{&state.AddServer{Target: temp, Server: *s}, &state.EditServer{Target: temp, NewID: at.ID}}
}

// CloneWithStateFileServers returns a copy of s that also has the servers from those upstream state files that have not been
// imported into Raft yet.
func CloneWithStateFileServers(s *state.State, upstreams []*config.Upstream) *state.State {
	for _, u := range upstreams {
		if e, _ := s.Upstream(u.Key()); u.State != "" && !e.Seeded {
			for _, batch := range upstreamImportBatches(u, &e) {
				s, _ = s.Apply(state.Command{Change: batch}, s.Index()+1, s.LogTime())
			}
		}
	}
	return s
}
