package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// upstreamSubcommands returns the subcommands of `weir upstream`.
func upstreamSubcommands() []subcommand {
	return []subcommand{
		{"list", "[UPSTREAM]", "List servers with their state and their use by all nodes", 0, 1, optionsForReadCommands(), listUpstreams},
		{"add", "UPSTREAM ADDRESS [PARAMETER]...", "Add a server", 2, -1, append(optionsForWritesWithReason(), ifNotExistsOption), addServer},
		{"set", "UPSTREAM SERVER PARAMETER...", "Change a server's parameters", 3, -1, restoreOptionNames(), setServerParams},
		{"drain", "UPSTREAM SERVER", "Send a server only the requests of its sticky sessions", 2, 2, drainOptionNames(), drainServer},
		{"roll", "UPSTREAM -- COMMAND...", "Restart all servers in turn, each once it is idle", 2, -1, rollOptionNames(), rollUpstream},
		{"down", "UPSTREAM SERVER", "Stop sending requests to a server", 2, 2, optionsForWritesWithReason(), adminStateHandler("down")},
		{"up", "UPSTREAM SERVER", "Enable a server, even if it is configured as down", 2, 2, restoreOptionNames(), adminStateHandler("up")},
		{"remove", "UPSTREAM SERVER", "Remove a server", 2, 2, optionsForWritesWithReason(), removeServer},
		{"reset", "UPSTREAM [SERVER]", "Discard runtime changes and use the configuration file", 0, 2, resetOptionNames(), resetUpstream},
		{"history", "[UPSTREAM]", "List recent runtime changes", 0, 1, optionsForReadCommands(), showUpstreamHistory},
		{"undo", "CHANGE", "Undo a change, by its number in the history", 1, 1, optionsForWritesWithReason(), undoChange},
	}
}

func restoreOptionNames() []string { return append(optionsForWritesWithReason(), "--all-upstreams") }

func listUpstreams(ctx context.Context, e *commandInvocation) (err error) {
	list := make([]servers.Upstream, 1)
	if len(e.args) == 1 {
		list[0], err = servers.GetEndpoint.Call(ctx, e.client, admin.Params{"upstream": e.args[0]})
	} else {
		list, err = servers.ListEndpoint.Call(ctx, e.client, nil)
	}
	if err != nil {
		return err
	}
	overrides, err := fetchOverrides(ctx, e.client, strings.Join(e.args, ""))
	if err != nil {
		return err
	}
	usage, err := fetchUsage(ctx, e.client, strings.Join(e.args, ""))
	if err != nil {
		return err
	}
	addUsage(list, usage)
	return e.printResult(withOverrides(list, overrides), func(w io.Writer) {
		writeUpstreams(w, list)
		writeOverrides(w, overrideLines(overrides))
		writeUsageNotes(e.errOut, usage) // scripts read the table with awk
	})
}

// writeUpstreams writes a table with a line for each address.
func writeUpstreams(w io.Writer, list []servers.Upstream) {
	var t textTable
	header := []string{"UPSTREAM", "SERVER", "ADDRESS", "STATE", "SINCE", "REASON", "ACTIVE", "REQUESTS", "FAILS", "SOURCE", "PARAMETERS", "LOCALITY"}
	if !hasLocalities(list) {
		header = header[:len(header)-1]
	}
	t.addRow(append(header, "LAST USED")...)
	for _, u := range list {
		name := u.Name
		if len(u.Servers) == 0 {
			t.addRow(name, "(none)")
		}
		for _, s := range u.Servers {
			params := strings.TrimSpace(s.Discovery + " " + strings.Join(s.Args(), " "))
			if len(s.Peers) == 0 {
				t.addRow(name, s.Server, "(not resolved)", "", stateChangeTimeText(s.AdminState, time.Time{}),
					peerStateReasonText(s.AdminState, ""), "", "", "", s.Source, params)
			}
			for _, p := range s.Peers {
				o := cmp.Or(p.AdminState, s.AdminState)
				stats := peerStats(&p)
				row := []string{
					name,
					s.Server,
					p.Addr,
					peerStateText(&p),
					stateChangeTimeText(o, p.Since),
					peerStateReasonText(o, p.Reason),
					strconv.Itoa(stats.InFlight),
					strconv.FormatUint(stats.Requests, 10),
					strconv.FormatUint(stats.Fails, 10),
					s.Source,
					params,
					p.Locality,
				}
				t.addRow(append(row[:len(header)], lastUsedText(&stats))...)
			}
		}
	}
	t.write(w)
	for _, u := range list {
		if u.Locality != "" {
			fmt.Fprintln(w, escapeUnprintable(u.Name+": "+u.Locality))
		}
	}
}

// hasLocalities reports whether any upstream peer in list has a locality (availability zone).
func hasLocalities(list []servers.Upstream) bool {
	for _, u := range list {
		for _, s := range u.Servers {
			for _, p := range s.Peers {
				if p.Locality != "" {
					return true
				}
			}
		}
	}
	return false
}

// peerStateText returns the state of a peer. If flap damping keeps the peer unhealthy although its health checks may
// pass, the damping time in seconds follows.
func peerStateText(p *servers.Peer) string {
	if p.HoldDownSeconds == 0 {
		return p.State
	}
	return fmt.Sprintf("%s (flap damping %ds)", p.State, p.HoldDownSeconds)
}

// stateChangeTimeText returns when a peer entered its state, or else when its admin state was set. It uses local time, like the
// logs.
func stateChangeTimeText(o *servers.AdminStateInfo, since time.Time) string {
	if since.IsZero() && o != nil {
		since = o.Since
	}
	if since.IsZero() {
		return "-"
	}
	return since.Local().Format(time.DateTime)
}

// peerStateReasonText describes a peer's failure and its admin state.
func peerStateReasonText(o *servers.AdminStateInfo, reason string) string {
	var parts []string
	if reason != "" {
		parts = append(parts, reason)
	}
	if o != nil {
		parts = append(parts, adminStateText(o))
	}
	return cmp.Or(strings.Join(parts, "; "), "-")
}

// adminStateText describes an admin state with its author and reason.
func adminStateText(o *servers.AdminStateInfo) string {
	return o.State + prefixIfNonEmpty(" by ", o.Actor) + prefixIfNonEmpty(": ", o.Reason)
}

func addServer(ctx context.Context, e *commandInvocation) error {
	p, err := config.ParseParams(e.args[2:])
	if err != nil {
		return &usageError{err.Error()}
	}
	request := servers.AddServerRequest{Server: e.args[1], Parameters: p}
	if e.opts.ifNotExists {
		return addServerIfMissing(ctx, e, request)
	}
	return e.printServerAdded(servers.AddEndpoint.Send(ctx, e.client, admin.Params{"upstream": e.args[0]}, request))
}

func (e *commandInvocation) printServerAdded(o admin.Result, err error) error {
	return e.printChangeResult(o, err, "upstream %s: server %s added", e.args[0], e.args[1])
}

func setServerParams(ctx context.Context, e *commandInvocation) error {
	edit := servers.ServerEdit{}
	var words []string
	for _, word := range e.args[2:] {
		name, state, hasValue := strings.Cut(word, "=")
		if hasValue && name == "order" {
			return &usageError{fmt.Sprintf("invalid parameter %q; use %q", word, "admin_state="+state)}
		}
		if hasValue && name == "admin_state" {
			edit.AdminState = &state
			edit.Reason = e.opts.changeReason
			continue
		}
		words = append(words, word)
	}
	restores := edit.AdminState != nil && slices.Contains([]string{"none", "up"}, *edit.AdminState)
	if e.opts.allUpstreams && (!restores || len(words) > 0) {
		return &usageError{"--all-upstreams applies only to admin_state=none and admin_state=up"}
	}
	var err error
	edit.Parameters, err = config.ParseParams(words)
	if err != nil {
		return &usageError{err.Error()}
	}
	if edit.AdminState != nil {
		e.client.Reason = "" // it is in the body
	}
	o, err := servers.EditEndpoint.Send(ctx, e.client, admin.Params{"upstream": e.args[0], "server": e.args[1]}, edit)
	if err == nil && restores {
		err = e.setInOtherUpstreams(ctx, *edit.AdminState)
	}
	return e.printChangeResult(o, err, "upstream %s: server %s changed", e.args[0], e.args[1])
}

// adminStateHandler returns the handler of a subcommand that sets a server's admin state to kind, as `weir upstream
// down` does.
func adminStateHandler(kind string) func(context.Context, *commandInvocation) error {
	return func(ctx context.Context, e *commandInvocation) error {
		o, err := e.setAdminState(ctx, kind)
		if err == nil {
			err = e.setInOtherUpstreams(ctx, kind)
		}
		return e.printChangeResult(o, err, "upstream %s: server %s set to %s", e.args[0], e.args[1], kind)
	}
}

// setAdminState sets the admin state of the server that the arguments name.
func (e *commandInvocation) setAdminState(ctx context.Context, kind string) (admin.Result, error) {
	e.client.Reason = "" // it is in the body
	edit := servers.ServerEdit{AdminState: &kind, Reason: e.opts.changeReason, UntilGone: e.opts.untilGone}
	return servers.EditEndpoint.Send(ctx, e.client, admin.Params{"upstream": e.args[0], "server": e.args[1]}, edit)
}

func removeServer(ctx context.Context, e *commandInvocation) error {
	o, err := servers.RemoveEndpoint.Call(ctx, e.client, admin.Params{"upstream": e.args[0], "server": e.args[1]})
	return e.printChangeResult(o, err, "upstream %s: server %s removed", e.args[0], e.args[1])
}

func showUpstreamHistory(ctx context.Context, e *commandInvocation) error {
	list, err := servers.ChangesEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	if len(e.args) == 1 {
		list = slices.DeleteFunc(list, func(c servers.ServerChangeRecord) bool { return c.Upstream != e.args[0] })
	}
	return e.printResult(list, func(w io.Writer) { writeUpstreamHistory(w, list) })
}

// writeUpstreamHistory writes a line for each change, newest first.
func writeUpstreamHistory(w io.Writer, list []servers.ServerChangeRecord) {
	var t textTable
	t.addRow("CHANGE", "TIME", "USER", "UPSTREAM", "SERVER", "ACTION", "REASON")
	for i := range list {
		c := &list[i]
		t.addRow(strconv.FormatUint(c.Index, 10), c.Time.Local().Format(time.DateTime),
			c.Actor+prefixIfNonEmpty(" on ", c.Node), c.Upstream, c.Server, serverChangeText(c), c.Reason)
	}
	t.write(w)
}

// serverChangeText describes a change as its action and the removed (-) and added (+) parameters.
func serverChangeText(c *servers.ServerChangeRecord) string {
	text := c.Action
	if c.Undoes != 0 {
		text += fmt.Sprintf(" %d", c.Undoes)
	}
	before := serverSnapshotArgs(c.Before)
	after := serverSnapshotArgs(c.After)
	for _, word := range before {
		if c.After != nil && !slices.Contains(after, word) {
			text += " -" + word
		}
	}
	for _, word := range after {
		if !slices.Contains(before, word) {
			text += " +" + word
		}
	}
	return text
}

func serverSnapshotArgs(s *servers.ServerSnapshot) []string {
	if s == nil {
		return nil
	}
	words := s.Args()
	if s.AdminState != "" {
		words = append(words, s.AdminState)
	}
	return words
}

func undoChange(ctx context.Context, e *commandInvocation) error {
	o, err := servers.UndoEndpoint.Call(ctx, e.client, admin.Params{"index": e.args[0]})
	return e.printChangeResult(o, err, "change %s undone", e.args[0])
}
