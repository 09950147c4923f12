package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/control"
)

// fetchOverrides returns the runtime changes of one upstream, or of all if name is empty. An older weir reports none.
func fetchOverrides(ctx context.Context, c *control.Client, name string) ([]control.Override, error) {
	list, err := c.Overrides(ctx)
	if control.IsUnsupported(err) {
		return nil, nil
	}
	return slices.DeleteFunc(list, func(o control.Override) bool { return name != "" && o.Upstream != name }), err
}

// listedUpstream is an element of `weir upstream list --json`.
type listedUpstream struct {
	control.Upstream
	Overrides []control.Override `json:"overrides,omitempty"`
}

func withOverrides(upstreams []control.Upstream, overrides []control.Override) []listedUpstream {
	byName := map[string][]control.Override{}
	for _, o := range overrides {
		byName[o.Upstream] = append(byName[o.Upstream], o)
	}
	list := make([]listedUpstream, len(upstreams))
	for i, u := range upstreams {
		list[i] = listedUpstream{u, byName[u.Name]}
	}
	return list
}

// overrideLines returns a line for each override, active or not.
func overrideLines(list []control.Override) (lines []string) {
	for i := range list {
		lines = append(lines, list[i].String())
	}
	return lines
}

// writeOverrides writes the section that follows the output of `weir status` and `weir upstream list`.
func writeOverrides(w io.Writer, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintln(w, "\nruntime changes that override the configuration:")
	for _, line := range lines {
		fmt.Fprintln(w, " ", printable(line))
	}
	fmt.Fprintln(w, control.ResetHint)
}

func resetUpstream(ctx context.Context, e *nodeCommand) error {
	server := ""
	if len(e.args) > 1 {
		if server = e.args[1]; server == "" { // an unset shell variable must not reset the whole upstream
			return &usageError{"the server name is empty"}
		}
	}
	e.client.Reason = e.option.reason
	done, err := e.client.Reset(ctx, e.args[0], server)
	if err != nil {
		return explainUnsupported(err)
	}
	return e.print(done, func(w io.Writer) {
		for i := range done.Reset {
			o := &done.Reset[i]
			fmt.Fprintln(w, printable(fmt.Sprintf("upstream %s: server %s reset (was: %s)", o.Upstream, o.Server, o.Changes())))
		}
		if len(done.Reset) == 0 {
			fmt.Fprintln(w, printable(fmt.Sprintf("upstream %s: nothing to reset", e.args[0])))
		}
		if done.Note != "" {
			fmt.Fprintln(w, printable(done.Note))
		}
	})
}

// explainUnsupported replaces the error that an older weir returns for an unknown request.
func explainUnsupported(err error) error {
	if control.IsUnsupported(err) {
		return errors.New(`the running weir is an older version that lacks this command; run "weir upgrade" first`)
	}
	return err
}

// serverCandidates returns the completions of a subcommand's SERVER argument.
func serverCandidates(ctx context.Context, subcmd string, e *nodeCommand) (list []candidate) {
	add := func(word, about string) {
		list = append(list, candidate{word, about})
	}
	if subcmd == "reset" {
		overrides, _ := fetchOverrides(ctx, e.client, e.args[1]) // without a running weir there is nothing to offer
		for i := range overrides {
			add(overrides[i].Server, overrides[i].Changes())
		}
		return list
	}
	u, _ := e.client.Upstream(ctx, e.args[1])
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
