package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/node/control"
)

// Changes implements control.Node.
func (o *adminService) Changes(limit int) []control.Change {
	s, past, list := o.cluster.state(), o.raft().History(), []control.Change{}
	lines, names := configuredLines{}, sync.OnceValue(o.cluster.serverNames)
	for i := len(past) - 1; i >= 0 && len(list) < limit; i-- {
		p := &past[i]
		undoable := s.Undo(p) != nil
		if p.Action == "" {
			first, last := movedServer(p)
			list = append(list, o.describeChange(p, first, last, lines, undoable))
			continue
		}
		for j := range p.Servers {
			server := &p.Servers[j]
			c := o.describeChange(p, server, server, lines, undoable)
			if serverName(&c) == "" && (p.Server == "" || len(p.Servers) > 1) {
				c.Server = cmp.Or(server.Is.Address, names().lookup(server.ID, &server.Was))
			}
			list = append(list, c)
		}
	}
	return list[:min(len(list), limit)]
}

// movedServer returns the server of a change before and after it. They differ if it got another ID.
func movedServer(p *consensus.HistoryEntry) (first, last *consensus.ServerChange) {
	first, last = &p.Servers[0], &p.Servers[0]
	for i := range p.Servers[1:] {
		if at := &p.Servers[1+i]; at.Is.Removed || at.Is == (consensus.ServerOverrides{}) {
			first = at
		} else {
			last = at
		}
	}
	return first, last
}

// serverName returns the name in the server line of a change, or "" for an address or a line that the file no longer has.
func serverName(c *control.Change) (name string) {
	for _, side := range []*control.ChangedServer{c.Before, c.After} {
		if side != nil && side.Server != "" {
			name = side.Server
		}
	}
	return name
}

// describeChange describes what p did to one server.
func (o *adminService) describeChange(p *consensus.HistoryEntry, first, last *consensus.ServerChange, lines configuredLines, undoable bool) control.Change {
	conf, _ := o.findUpstream(string(first.Upstream))
	c := control.Change{Index: p.Index, Time: time.UnixMilli(p.At).UTC(), Actor: p.Actor, Reason: p.Why, Undoes: p.Undoes, CanUndo: conf != nil && undoable,
		Before: changedServer(first, &first.Was, lines.lookup(conf, first.ID)), After: changedServer(last, &last.Is, lines.lookup(conf, last.ID))}
	c.Protocol, c.Upstream = first.Upstream.Split()
	if at := strings.LastIndex(p.Actor, " on "); at >= 0 {
		c.Actor, c.Node = p.Actor[:at], p.Actor[at+len(" on "):]
	}
	c.Server = cmp.Or(serverName(&c), p.Server)
	switch {
	case p.Undoes != 0:
		c.Action = "undo"
	case p.Action != "":
		c.Action = p.Action
	case c.Before == nil:
		c.Action = "add"
	case c.After == nil:
		c.Action = "remove"
	default:
		c.Action = "edit"
	}
	return c
}

// configuredLines indexes the server lines of the active configuration by ID.
type configuredLines map[config.UpstreamKey]map[consensus.ServerID]*config.ServerLine

// lookup returns a server line of an upstream, or nil.
func (f configuredLines) lookup(u *config.Upstream, id consensus.ServerID) *config.ServerLine {
	if u == nil {
		return nil
	}
	if f[u.Key()] == nil {
		f[u.Key()] = map[consensus.ServerID]*config.ServerLine{}
		for i := range u.Servers {
			line := u.Servers[i].Line()
			f[u.Key()][serverID(u.Key(), &line)] = &line
		}
	}
	return f[u.Key()][id]
}

// changedServer returns a server before or after a change: a merged with its configured line, if any. It returns nil if
// the server did not exist then.
func changedServer(of *consensus.ServerChange, a *consensus.ServerOverrides, line *config.ServerLine) *control.ChangedServer {
	whole := config.ServerLine{ServerParams: config.DefaultServerParams()}
	switch {
	case a.Added != nil:
		whole = *a.Added
	case a.Removed || of.Was.Added != nil || of.Is.Added != nil: // the file may have changed since, so do not consult it
		return nil
	case line != nil:
		whole = *line
	}
	if a.Edit != nil {
		whole.Edit(a.Edit)
	}
	return &control.ChangedServer{Server: whole.Address, Parameters: whole.NonDefaultParams(), Order: string(a.Order)}
}

// Undo implements control.Node.
func (o *adminService) Undo(ctx context.Context, w control.WriteOptions, index uint64) (control.Outcome, error) {
	command := consensus.Command{}
	return o.planAndPropose(ctx, w, &command, func() (consensus.Change, error) {
		past := o.raft().History()
		i := slices.IndexFunc(past, func(p consensus.HistoryEntry) bool { return p.Index == index })
		if i < 0 {
			return nil, &control.Failure{Code: control.ChangeNotFound, Text: fmt.Sprintf("there is no change %d among the last ones", index)}
		}
		command.Note = consensus.Note{Why: w.Reason, Server: past[i].Server, Action: past[i].Action, Undoes: index}
		c := o.cluster.state().Undo(&past[i])
		if c == nil {
			return nil, &control.Failure{Code: control.Conflict, Text: fmt.Sprintf("the server was changed again since %d: take that back first", index)}
		}
		return c, nil
	})
}

// etagCache caches the hashes of the configured server lines, which are expensive to compute.
type etagCache struct {
	mu     sync.Mutex
	hashes map[*config.Upstream]uint64
}

// etag returns the entity tag of an upstream's configured and committed servers.
func (o *etagCache) etag(e *upstreamEditor) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	hash, known := o.hashes[e.conf]
	if !known {
		if len(o.hashes) > 1000 || o.hashes == nil { // most entries belong to old configurations
			o.hashes = map[*config.Upstream]uint64{}
		}
		hash = hashOf(e.conf.Servers)
		o.hashes[e.conf] = hash
	}
	if e.conf.State != "" { // each node rewrites the state file
		hash = 0
	}
	return fmt.Sprintf("%x-%x", hash, e.edits.Modified)
}
