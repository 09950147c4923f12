package node

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
)

// seedBatchSize is the number of changes, two per server, in one command of a state file import. It is far below a
// command's size limit.
const seedBatchSize = 500

// allSeeded reports whether no state file of conf is left to import.
func allSeeded(conf *config.Config, s *consensus.State) bool {
	return !slices.ContainsFunc(conf.Upstreams(), func(u *config.Upstream) bool { return needsSeeding(u, s) })
}

func needsSeeding(u *config.Upstream, s *consensus.State) bool {
	e, _ := s.Upstream(u.Key())
	return u.State != "" && len(u.Servers) > 0 && !e.Seeded
}

// seedBatches returns the commands, to be proposed in order, that import the servers of conf's state files into Raft. A
// node proposes them after forming a cluster or starting standalone, and when a reload adds a state file; the first
// node wins. After the import the files are only written. A command is rejected if an operator has changed one of its
// servers since s; the caller then retries with a newer state.
func seedBatches(conf *config.Config, s *consensus.State) (list []*consensus.Batch) {
	for _, u := range conf.Upstreams() {
		if needsSeeding(u, s) {
			e, _ := s.Upstream(u.Key())
			list = append(list, seedUpstream(u, &e)...)
		}
	}
	return list
}

// seedUpstream returns the commands for one upstream. The last one marks it as seeded; until then the file's lines
// still apply.
func seedUpstream(u *config.Upstream, e *consensus.Edits) (list []*consensus.Batch) {
	batch, seen := &consensus.Batch{}, map[consensus.ServerID]bool{}
	for i := range u.Servers {
		s := u.Servers[i].Line()
		id := serverID(u.Key(), &s)
		if seen[id] { // duplicate lines yield one server
			continue
		}
		seen[id] = true
		*batch = append(*batch, seedServer(u.Key(), &s, e)...)
		if len(*batch) >= seedBatchSize {
			list = append(list, batch)
			batch = &consensus.Batch{}
		}
	}
	*batch = append(*batch, &consensus.MarkSeeded{Upstream: u.Key(), Once: true})
	return append(list, batch)
}

// seedServer returns the changes that import a line together with its runtime edits. They are rejected if the server
// has been edited since.
func seedServer(name config.UpstreamKey, s *config.ServerLine, e *consensus.Edits) []consensus.Change {
	at := consensus.Target{Upstream: name, ID: serverID(name, s)}
	_, added := e.Added.Get(at.ID)
	_, removed := e.Removed.Get(at.ID)
	changed, _ := e.Changed.Get(at.ID)
	switch {
	case added || removed:
		return nil
	case e.ModifiedAt(at.ID) == 0:
		return addIfUnmodified(at, s, e)
	}
	edit := &consensus.EditServer{Target: at, Edit: changed.Edit}
	if changed.Edit.Route != nil {
		line := *s
		line.Route = *changed.Edit.Route
		edit.NewID = serverID(name, &line)
	}
	return append(addIfUnmodified(at, s, e), edit)
}

// ignoredStateLines returns the addresses whose state file lines differ from the committed state, because the file was
// edited or is stale.
func ignoredStateLines(u *config.Upstream, s *consensus.State) (list []string) {
	e, _ := s.Upstream(u.Key())
	for i := range u.Servers {
		line := u.Servers[i].Line()
		committed, found := e.Added.Get(serverID(u.Key(), &line))
		line.Down, line.Drain = committed.Server.Down, committed.Server.Drain // the admin state may set these
		if u.State != "" && e.Seeded && (!found || line != committed.Server) {
			list = append(list, line.Address)
		}
	}
	return list
}
