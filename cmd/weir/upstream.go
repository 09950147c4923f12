package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/control"
)

// upstreamSubcommands returns the subcommands of `weir upstream`.
func upstreamSubcommands() []subcommand {
	return []subcommand{
		{"list", "[UPSTREAM]", "servers with their addresses, as this node sees them", 0, 1, readOptions(), listUpstreams},
		{"add", "UPSTREAM ADDRESS [PARAMETER]...", "add a server: weight=2 backup …, as in a server line", 2, -1, reasonOptions(), addServer},
		{"set", "UPSTREAM SERVER PARAMETER...", "change parameters; backup=off takes one back; order=none an order", 3, -1, reasonOptions(), setServer},
		{"drain", "UPSTREAM SERVER", "order: only clients that are bound to it", 2, 2, reasonOptions(), setAdminState("drain")},
		{"down", "UPSTREAM SERVER", "order: no requests", 2, 2, reasonOptions(), setAdminState("down")},
		{"up", "UPSTREAM SERVER", "order: requests, whatever its line says", 2, 2, reasonOptions(), setAdminState("up")},
		{"remove", "UPSTREAM SERVER", "take a server out", 2, 2, reasonOptions(), removeServer},
		{"reset", "UPSTREAM [SERVER]", "remove runtime changes, so that the configuration file applies again", 1, 2, reasonOptions(), resetUpstream},
		{"history", "[UPSTREAM]", "the last changes of servers: what, when, by whom and why", 0, 1, readOptions(), showHistory},
		{"undo", "CHANGE", "take a change back, by its number in the history", 1, 1, reasonOptions(), undoChange},
	}
}

func listUpstreams(ctx context.Context, e *nodeCommand) error {
	var list []control.Upstream
	if len(e.args) == 1 {
		u, err := e.client.Upstream(ctx, e.args[0])
		if err != nil {
			return err
		}
		list = append(list, u)
	} else {
		var err error
		if list, err = e.client.Upstreams(ctx); err != nil {
			return err
		}
	}
	overrides, err := fetchOverrides(ctx, e.client, strings.Join(e.args, ""))
	if err != nil {
		return err
	}
	return e.print(withOverrides(list, overrides), func(w io.Writer) {
		writeUpstreams(w, list)
		writeOverrides(w, overrideLines(overrides))
	})
}

// writeUpstreams writes a table with a line for each address.
func writeUpstreams(w io.Writer, list []control.Upstream) {
	var t table
	t.row("UPSTREAM", "SERVER", "ADDRESS", "STATE", "SINCE", "REASON", "ACTIVE", "REQUESTS", "FAILS", "SOURCE", "PARAMETERS")
	for _, u := range list {
		name := u.Name
		if !u.Changeable {
			name += " (fixed)"
		}
		if len(u.Servers) == 0 {
			t.row(name, "(none)")
		}
		for _, s := range u.Servers {
			if len(s.Peers) == 0 {
				t.row(name, s.Server, "(not resolved)", "", sinceText(s.Order, time.Time{}), reasonText(s.Order, ""), "", "", "", s.Source, strings.Join(s.Args(), " "))
			}
			for _, p := range s.Peers {
				o := p.Order
				if o == nil {
					o = s.Order
				}
				t.row(name, s.Server, p.Addr, stateText(&p), sinceText(o, p.Since), reasonText(o, p.Why), strconv.Itoa(p.Active),
					strconv.FormatUint(p.Requests, 10), strconv.FormatUint(p.Fails, 10), s.Source, strings.Join(s.Args(), " "))
			}
		}
	}
	t.write(w)
}

// stateText returns the state of a peer, with its flap damping time, if any.
func stateText(p *control.Peer) string {
	if p.HeldSeconds == 0 {
		return p.State
	}
	return fmt.Sprintf("%s (held %ds)", p.State, p.HeldSeconds)
}

// sinceText returns when a peer entered its state, or else when its admin state was set. It uses local time, like the
// logs.
func sinceText(o *control.AdminState, since time.Time) string {
	if since.IsZero() && o != nil {
		since = o.Since
	}
	if since.IsZero() {
		return "-"
	}
	return since.Local().Format(time.DateTime)
}

// reasonText describes a peer's failure and its admin state.
func reasonText(o *control.AdminState, reason string) string {
	var parts []string
	if reason != "" {
		parts = append(parts, reason)
	}
	if o != nil {
		parts = append(parts, adminStateText(o))
	}
	if parts == nil {
		return "-"
	}
	return strings.Join(parts, "; ")
}

// adminStateText describes an admin state with its author and reason.
func adminStateText(o *control.AdminState) string {
	text := o.Kind
	if o.Who != "" {
		text += " by " + o.Who
	}
	if o.Why != "" {
		text += ": " + o.Why
	}
	return text
}

func addServer(ctx context.Context, e *nodeCommand) error {
	p, err := config.ParseParams(e.args[2:])
	if err != nil {
		return &usageError{err.Error()}
	}
	e.client.Reason = e.option.reason
	o, err := e.client.AddServer(ctx, e.args[0], control.NewServer{Server: e.args[1], Parameters: p})
	return e.printOutcome(o, err, "upstream %s: server %s added", e.args[0], e.args[1])
}

func setServer(ctx context.Context, e *nodeCommand) error {
	edit := control.ServerEdit{}
	var words []string
	for _, word := range e.args[2:] {
		if kind, ok := strings.CutPrefix(word, "order="); ok {
			edit.Order, edit.Why = &kind, e.option.reason
			continue
		}
		words = append(words, word)
	}
	var err error
	if edit.Parameters, err = config.ParseParams(words); err != nil {
		return &usageError{err.Error()}
	}
	if edit.Order == nil {
		e.client.Reason = e.option.reason
	}
	o, err := e.client.EditServer(ctx, e.args[0], e.args[1], edit)
	return e.printOutcome(o, err, "upstream %s: server %s changed", e.args[0], e.args[1])
}

// setAdminState returns the subcommand function that sets the given admin state.
func setAdminState(kind string) func(context.Context, *nodeCommand) error {
	return func(ctx context.Context, e *nodeCommand) error {
		o, err := e.client.EditServer(ctx, e.args[0], e.args[1], control.ServerEdit{Order: &kind, Why: e.option.reason})
		return e.printOutcome(o, err, "upstream %s: server %s is ordered %s", e.args[0], e.args[1], kind)
	}
}

func removeServer(ctx context.Context, e *nodeCommand) error {
	e.client.Reason = e.option.reason
	o, err := e.client.RemoveServer(ctx, e.args[0], e.args[1])
	return e.printOutcome(o, err, "upstream %s: server %s removed", e.args[0], e.args[1])
}

func showHistory(ctx context.Context, e *nodeCommand) error {
	list, err := e.client.Changes(ctx)
	if err != nil {
		return err
	}
	if len(e.args) == 1 {
		list = slices.DeleteFunc(list, func(c control.Change) bool { return c.Upstream != e.args[0] })
	}
	return e.print(list, func(w io.Writer) { writeHistory(w, list) })
}

// writeHistory writes a line for each change, newest first.
func writeHistory(w io.Writer, list []control.Change) {
	var t table
	t.row("CHANGE", "TIME", "WHO", "UPSTREAM", "SERVER", "WHAT", "WHY")
	for i := range list {
		c := &list[i]
		t.row(strconv.FormatUint(c.Index, 10), c.Time.Local().Format(time.DateTime), c.Actor+withPrefix(" on ", c.Node), c.Upstream, c.Server, changeText(c), c.Reason)
	}
	t.write(w)
}

// changeText describes a change as its action and the removed (-) and added (+) parameters.
func changeText(c *control.Change) string {
	text := c.Action
	if c.Undoes != 0 {
		text += fmt.Sprintf(" %d", c.Undoes)
	}
	was, is := changedWords(c.Before), changedWords(c.After)
	for _, word := range was {
		if c.After != nil && !slices.Contains(is, word) {
			text += " -" + word
		}
	}
	for _, word := range is {
		if !slices.Contains(was, word) {
			text += " +" + word
		}
	}
	return text
}

func changedWords(s *control.ChangedServer) []string {
	if s == nil {
		return nil
	}
	words := s.Args()
	if s.Order != "" {
		words = append(words, "order="+s.Order)
	}
	return words
}

func undoChange(ctx context.Context, e *nodeCommand) error {
	e.client.Reason = e.option.reason
	o, err := e.client.Undo(ctx, e.args[0])
	return e.printOutcome(o, err, "change %s is taken back", e.args[0])
}
