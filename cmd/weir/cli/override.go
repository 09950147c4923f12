package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

// fetchOverrides returns the runtime overrides of the configuration for one upstream, or for all if name is empty. It
// returns none if weir is reached through an api location without roles.
func fetchOverrides(ctx context.Context, c *control.Client, name string) ([]servers.Override, error) {
	list, err := servers.OverridesEndpoint.Call(ctx, c, nil)
	if admin.CodeOf(err) == admin.Forbidden {
		return nil, nil
	}
	return slices.DeleteFunc(list, func(o servers.Override) bool { return name != "" && o.Upstream != name }), err
}

// upstreamWithOverrides is an element of `weir upstream list -o json`.
type upstreamWithOverrides struct {
	servers.Upstream
	Overrides []servers.Override `json:"overrides,omitempty"`
}

func withOverrides(upstreams []servers.Upstream, overrides []servers.Override) []upstreamWithOverrides {
	byName := map[string][]servers.Override{}
	for _, o := range overrides {
		byName[o.Upstream] = append(byName[o.Upstream], o)
	}
	list := make([]upstreamWithOverrides, len(upstreams))
	for i, u := range upstreams {
		list[i] = upstreamWithOverrides{u, byName[u.Name]}
	}
	return list
}

// overrideLines returns a line of text for each runtime override of the configuration, active or not.
func overrideLines(list []servers.Override) (lines []string) {
	for i := range list {
		lines = append(lines, list[i].String())
	}
	return lines
}

// writeOverrides lists the runtime changes that override the configuration, at the end of `weir status` and `weir
// upstream list`.
func writeOverrides(w io.Writer, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "\nruntime changes that override the configuration:")
	for _, line := range lines {
		fmt.Fprintln(w, " ", escapeUnprintable(line))
	}
	fmt.Fprintln(w, servers.ResetOverridesHint)
}

func resetOptionNames() []string { return append(optionsForWritesWithReason(), "--absent") }

func resetUpstream(ctx context.Context, e *commandInvocation) error {
	if len(e.args) == 0 && e.opts.onlyAbsent {
		return resetAbsentAddresses(ctx, e)
	}
	if len(e.args) == 0 {
		return &usageError{"usage: weir upstream reset UPSTREAM [SERVER]"}
	}
	server := ""
	if len(e.args) > 1 {
		server = e.args[1]
		if server == "" { // reject an empty argument (an unset shell variable), which would reset the whole upstream
			return &usageError{"the server name is empty"}
		}
	}
	done, err := e.reset(ctx, e.args[0], server)
	if err != nil {
		return err
	}
	return e.printResetResult(done, fmt.Sprintf("upstream %s: nothing to reset", e.args[0]))
}

// resetAbsentAddresses implements `weir upstream reset --absent` for all upstreams. A refusal for one does not stop the others.
func resetAbsentAddresses(ctx context.Context, e *commandInvocation) error {
	overrides, err := servers.OverridesEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	var upstreams []string
	for _, o := range overrides {
		if o.Absent {
			upstreams = append(upstreams, o.Upstream)
		}
	}
	total := servers.ResetResult{Reset: []servers.Override{}}
	var refusal error
	for _, name := range slices.Compact(upstreams) {
		done, err := e.reset(ctx, name, "")
		e.client.RequestID = "" // it stands for one change; a repetition of the others is harmless
		switch {
		case err == nil:
			total = servers.ResetResult{Result: done.Result, Reset: append(total.Reset, done.Reset...)}
		case admin.CodeOf(err) == admin.Conflict:
			refusal = err
		default:
			return err
		}
	}
	if refusal != nil {
		return refusal
	}
	return e.printResetResult(total, "nothing to reset")
}

func (e *commandInvocation) reset(ctx context.Context, upstream, server string) (servers.ResetResult, error) {
	params := admin.Params{"upstream": upstream, "server": server}
	if e.opts.onlyAbsent {
		params["absent"] = "true"
	}
	return servers.ResetEndpoint.Call(ctx, e.client, params)
}

func (e *commandInvocation) printResetResult(done servers.ResetResult, textIfNone string) error {
	return e.printResult(done, func(w io.Writer) {
		for i := range done.Reset {
			o := &done.Reset[i]
			fmt.Fprintln(w, escapeUnprintable(fmt.Sprintf("upstream %s: server %s reset (was: %s)", o.Upstream, o.Server, o.Summary())))
		}
		if len(done.Reset) == 0 {
			fmt.Fprintln(w, escapeUnprintable(textIfNone))
		}
		if done.Note != "" {
			fmt.Fprintln(w, escapeUnprintable(done.Note))
		}
	})
}

// serverArgCompletions returns the completions of a subcommand's SERVER argument.
func serverArgCompletions(ctx context.Context, subcmd string, e *commandInvocation) (list []completionItem) {
	add := func(word, about string) { list = append(list, completionItem{word, about}) }
	if subcmd == "reset" {
		overrides, _ := fetchOverrides(ctx, e.client, e.args[1]) // without a running weir there is nothing to offer
		for i := range overrides {
			add(overrides[i].Server, overrides[i].Summary())
		}
		return list
	}
	u, _ := servers.GetEndpoint.Call(ctx, e.client, admin.Params{"upstream": e.args[1]})
	for _, s := range u.Servers {
		add(s.Server, strings.Join(s.Args(), " "))
		for _, p := range s.Peers {
			if p.ID != "" && p.ID != s.ID && (subcmd == "up" || subcmd == "drain" || subcmd == "down") {
				add(p.Addr, "address of "+s.Server)
			}
		}
	}
	return list
}
