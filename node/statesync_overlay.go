package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/lb/upstream"
)

// overlayBuilder converts committed upstream edits into the overlay that the balancer applies to its configured
// servers. It converts only what changed since the previous state, so ten thousand unchanged servers cost nothing. It
// is not safe for concurrent use.
type overlayBuilder struct {
	cluster consensus.Cluster // the cluster whose log indexes are cached
	index   uint64            // of the last overlay; not the Raft index, which restarts in a new cluster
	edits   map[config.UpstreamKey]convertedEdits
	answers map[consensus.Question]uint64 // log index of each DNS answer
}

// convertedEdits caches the last conversion of an upstream's edits.
type convertedEdits struct {
	source consensus.Edits
	edits  upstream.Edits
}

// build returns the overlay for s and reports whether it changed. A server that this version cannot parse is omitted,
// with an error.
func (o *overlayBuilder) build(s *consensus.State) (next upstream.Overlay, changed bool, err error) {
	if c := s.Cluster(); c != o.cluster { // different log: indexes are not comparable
		o.cluster, o.edits, o.answers = c, nil, nil
	}
	edits := map[config.UpstreamKey]convertedEdits{}
	changed = o.edits == nil
	s.Upstreams(func(name config.UpstreamKey, e consensus.Edits) {
		known, ok := o.edits[name]
		if !ok || known.source.Modified != e.Modified {
			err = errors.Join(err, known.update(name, &e))
			changed = true
		}
		edits[name] = known
	})
	if changed = changed || len(edits) != len(o.edits); !changed {
		return next, false, nil
	}
	o.index++
	o.edits = edits
	next = upstream.Overlay{Index: o.index, Upstreams: make(map[config.UpstreamKey]upstream.Edits, len(edits))}
	for name, e := range edits {
		next.Upstreams[name] = e.edits
	}
	return next, true, err
}

// answersChanged reports whether DNS answers were committed since the last call.
func (o *overlayBuilder) answersChanged(s *consensus.State) (changed bool) {
	known := o.answers
	o.answers = map[consensus.Question]uint64{}
	s.Answers(func(a consensus.Answer) {
		o.answers[a.Question] = a.Modified
		changed = changed || known[a.Question] != a.Modified
	})
	return changed
}

// update converts the parts of e that changed.
func (a *convertedEdits) update(name config.UpstreamKey, e *consensus.Edits) (failed error) {
	before, out := &a.source, &a.edits
	out.Seeded = e.Seeded
	failed = a.updateAdded(name, e)
	if out.Changed == nil || !e.Changed.Same(before.Changed) {
		out.Changed = map[upstream.ServerID]config.ServerEdit{}
		e.Changed.Each(func(id consensus.ServerID, c consensus.Changed) {
			out.Changed[upstream.ServerID(id)] = c.Edit
		})
	}
	if out.Removed == nil || !e.Removed.Same(before.Removed) {
		out.Removed = map[upstream.ServerID]bool{}
		e.Removed.Each(func(id consensus.ServerID, _ consensus.Removal) { out.Removed[upstream.ServerID(id)] = true })
	}
	if out.AdminStates == nil || !e.Orders.Same(before.Orders) {
		out.AdminStates = adminStatesOf(e)
	}
	a.source = *e
	return failed
}

func adminStatesOf(e *consensus.Edits) map[upstream.ServerID]upstream.AdminState {
	kinds := map[consensus.AdminState]upstream.AdminState{
		consensus.AdminStateUp: upstream.AdminUp, consensus.AdminStateDrain: upstream.AdminDrain, consensus.AdminStateDown: upstream.AdminDown,
	}
	states := map[upstream.ServerID]upstream.AdminState{}
	e.Orders.Each(func(id consensus.ServerID, o consensus.AdminStateRecord) {
		states[upstream.ServerID(id)] = kinds[o.Kind]
	})
	return states
}

// updateAdded converts newly added servers and drops removed ones. The list stays in creation order.
func (a *convertedEdits) updateAdded(name config.UpstreamKey, e *consensus.Edits) (failed error) {
	removed := map[uint64]bool{} // by creation index
	var added []upstream.Addition
	e.Added.Changes(a.source.Added, func(id consensus.ServerID, old, now *consensus.Addition) {
		if old != nil && now != nil && old.Modified == now.Modified { // unchanged, but restored from a snapshot
			return
		}
		if old != nil {
			removed[old.Created] = true
		}
		if now == nil {
			return
		}
		s, err := convertServer(&now.Server)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("server %q that was added to upstream %q: %w", now.Server.Address, name, err))
			return
		}
		added = append(added, upstream.Addition{Index: now.Created, Server: s, ID: upstream.ServerID(id)})
	})
	slices.SortFunc(added, func(x, y upstream.Addition) int { return cmp.Compare(x.Index, y.Index) })
	a.edits.Added = mergeAdditions(a.edits.Added, added, removed)
	return failed
}

// mergeAdditions returns list with removed dropped and added inserted in order. The elements of list are shared and
// never modified. Appending may reuse its spare capacity, which makes adding one server to thousands cheap.
func mergeAdditions(list, added []upstream.Addition, removed map[uint64]bool) []upstream.Addition {
	if len(removed) == 0 && (len(added) == 0 || len(list) == 0 || list[len(list)-1].Index < added[0].Index) {
		return append(list, added...)
	}
	next := make([]upstream.Addition, 0, len(list)+len(added))
	for i := range list {
		for len(added) > 0 && added[0].Index < list[i].Index {
			next, added = append(next, added[0]), added[1:]
		}
		if !removed[list[i].Index] {
			next = append(next, list[i])
		}
	}
	return append(next, added...)
}

// convertServer converts a server that was added at runtime. All nodes must use the same addresses for a name, so names
// always go through DNS discovery instead of a local lookup.
func convertServer(s *config.ServerLine) (upstream.Server, error) {
	line, err := new(config.Upstream).ParseServer([]string{s.Address})
	if err != nil {
		return upstream.Server{}, err
	}
	line.ServerParams, line.Service, line.Resolve = s.ServerParams, s.Service, true
	out, _ := upstream.NewServer(&line)
	return out, nil
}
