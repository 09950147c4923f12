package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/purge"
)

// cacheSubcommands returns the subcommands of `weir cache`.
func cacheSubcommands() []subcommand {
	return []subcommand{{"purge", "URL | ZONE KEY", "Remove cached responses on all nodes", 1, 2, []string{"-H", "--reason"}, purgeCache}}
}

func purgeCache(ctx context.Context, e *commandInvocation) error {
	q := purge.Request{URL: e.args[0], Header: e.opts.requestHeaders}
	if len(e.args) == 2 {
		q = purge.Request{Zone: e.args[0], Key: e.args[1]}
	} else if !strings.Contains(q.URL, "://") {
		return &usageError{`usage: weir cache purge URL | ZONE KEY; to purge a whole zone, use the key '*'`}
	}
	r, err := purge.PurgeEndpoint.Send(ctx, e.client, nil, q)
	if err != nil {
		return err
	}
	if err := e.printResult(r, func(w io.Writer) { writePurgeResult(w, &r) }); err != nil || r.Uncommitted == "" {
		return err
	}
	return &admin.Error{Code: admin.OutcomeUnknown, Text: r.Uncommitted + "; this node keeps the purge and retries it on the pending nodes"}
}

func writePurgeResult(w io.Writer, r *purge.Result) {
	for _, k := range r.Keys {
		note := ""
		if !k.Found {
			note = " (it was not cached on this node)"
		}
		fmt.Fprintf(w, "cache zone %s: key %q purged%s\n", escapeUnprintable(k.Zone), k.Key, note)
	}
	for _, reason := range r.Skipped {
		fmt.Fprintf(w, "not purged: %s\n", escapeUnprintable(reason))
	}
	if len(r.Nodes)+len(r.Missing) == 1 {
		return
	}
	var t textTable
	t.addRow("NODE", "PURGE")
	for _, name := range r.Nodes {
		t.addRow(name, "confirmed")
	}
	for _, m := range r.Missing {
		t.addRow(m.Node, "pending: "+m.Reason)
	}
	t.write(w)
}
