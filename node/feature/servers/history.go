package servers

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/node/admin"
)

// recentChanges returns up to limit of the most recent server changes, newest first.
func (svc *Service) recentChanges(limit int) []ServerChangeRecord {
	s := svc.cluster.State()
	history := svc.cluster.Raft().History()
	list := []ServerChangeRecord{}
	lines := serverLineIndex{}
	names := sync.OnceValue(svc.serverNames)
	for i := len(history) - 1; i >= 0 && len(list) < limit; i-- {
		entry := &history[i]
		undoable := s.UndoChange(entry) != nil
		if changesOneServer(entry) {
			first, last := serverBeforeAndAfter(entry)
			list = append(list, svc.describeChange(entry, first, last, lines, undoable))
			continue
		}
		for j := range entry.Servers {
			server := &entry.Servers[j]
			c := svc.describeChange(entry, server, server, lines, undoable)
			if serverName(&c) == "" && (entry.Server == "" || len(entry.Servers) > 1) {
				c.Server = cmp.Or(server.After.Address, names().lookup(server.ID, &server.Before))
			}
			list = append(list, c)
		}
	}
	return list[:min(len(list), limit)]
}

// changesOneServer reports whether all records of an entry are about the same server, whose ID may have changed.
func changesOneServer(entry *state.HistoryEntry) bool {
	return entry.Action == "" && entry.Actor != state.StateFileActor
}

// serverBeforeAndAfter returns the entry's records for the server before and after the change. They are the same record
// unless the server's ID changed.
func serverBeforeAndAfter(entry *state.HistoryEntry) (first, last *state.ServerChange) {
	first = &entry.Servers[0]
	last = &entry.Servers[0]
	for i := range entry.Servers[1:] {
		if server := &entry.Servers[1+i]; server.After.Removed || server.After == (state.ServerOverrides{}) {
			first = server
		} else {
			last = server
		}
	}
	return first, last
}

// serverName returns the name of the server that c changed. It returns "" if c changed a resolved address, or a server
// that is no longer in the configuration file.
func serverName(c *ServerChangeRecord) (name string) {
	for _, side := range []*ServerSnapshot{c.Before, c.After} {
		if side != nil && side.Server != "" {
			name = side.Server
		}
	}
	return name
}

// describeChange describes what entry did to one server.
func (svc *Service) describeChange(entry *state.HistoryEntry, first, last *state.ServerChange, lines serverLineIndex, undoable bool) ServerChangeRecord {
	conf, _ := svc.findUpstream(string(first.Upstream))
	c := ServerChangeRecord{
		Index:   entry.Index,
		Time:    time.UnixMilli(entry.At).UTC(),
		Actor:   entry.Actor,
		Reason:  entry.Reason,
		Undoes:  entry.Undoes,
		CanUndo: conf != nil && undoable,
	}
	c.Before, c.After = lines.snapshots(conf, entry, first, last)
	c.Protocol, c.Upstream = first.Upstream.Split()
	if i := strings.LastIndex(entry.Actor, " on "); i >= 0 {
		c.Node = entry.Actor[i+len(" on "):]
		c.Actor = entry.Actor[:i]
	}
	c.Server = cmp.Or(serverName(&c), entry.Server)
	switch {
	case entry.Undoes != 0:
		c.Action = "undo"
	case entry.Action != "":
		c.Action = entry.Action
	case c.Before == nil:
		c.Action = "add"
	case c.After == nil:
		c.Action = "remove"
	default:
		c.Action = "edit"
	}
	return c
}

// undo reverts a server change, unless the servers have changed again since.
func (svc *Service) undo(ctx context.Context, w admin.WriteOptions, index uint64) (admin.Result, error) {
	command := state.Command{}
	return svc.writer.PlanAndPropose(ctx, w, &command, func() (state.Change, error) {
		history := svc.cluster.Raft().History()
		i := slices.IndexFunc(history, func(entry state.HistoryEntry) bool { return entry.Index == index })
		if i < 0 {
			return nil, admin.Errorf(admin.ChangeNotFound, "change %d not found in the recent change history", index)
		}
		command.Note = state.Note{Reason: w.Reason, Server: history[i].Server, Action: history[i].Action, Undoes: index}
		c := svc.cluster.State().UndoChange(&history[i])
		if c == nil {
			return nil, admin.Errorf(admin.Conflict, "cannot undo change %d: the server was changed again afterwards; undo the later change first", index)
		}
		return c, nil
	})
}
