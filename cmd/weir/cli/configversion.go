package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/weir-lb/weir/node/feature/rollout"
)

// setIfVersion handles the value of --if-version. An empty one, as from an unset shell variable, is an error.
func (o *commandOptions) setIfVersion(text string) error {
	n, err := rollout.ParseVersion(text)
	if err != nil {
		return fmt.Errorf(`invalid version %q for --if-version; use the number that "weir config version" prints`, text)
	}
	o.ifVersion = &n
	return nil
}

// showCurrentConfigVersion implements `weir config version`.
func showCurrentConfigVersion(ctx context.Context, e *commandInvocation) error {
	status, err := rollout.StatusEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	if status.Stale && !e.opts.printsJSON() {
		fmt.Fprintln(e.errOut, "weir: [warn] this node does not follow the Raft log, so the version may be outdated; ask another node")
	}
	var current any = map[string]int{"version": status.Current}
	if i := slices.IndexFunc(status.Versions, func(v rollout.Version) bool { return v.Number == status.Current }); i >= 0 {
		current = status.Versions[i]
	}
	return e.printResult(current, func(w io.Writer) { fmt.Fprintln(w, status.Current) })
}
