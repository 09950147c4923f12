package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/audit"
)

// auditFilter holds the options of `weir audit`, except --limit.
type auditFilter struct{ since, until, person, action, target, outcome string }

func auditCommand() command {
	return command{
		subcommand: subcommand{
			name:              "audit",
			summary:           "List who changed what, exported a secret or was refused",
			subcommandOptions: []string{"--since", "--until", "--person", "--action", "--target", "--outcome", "--limit"},
			handler:           showAuditLog,
		},
	}
}

// query converts the filter to the parameters of audit.ListEndpoint. A time without a zone is in that of now, not the node's.
func (f *auditFilter) query(limit string, now time.Time) (admin.Params, error) {
	params := admin.Params{
		"since":   f.since,
		"until":   f.until,
		"person":  f.person,
		"action":  f.action,
		"target":  f.target,
		"outcome": f.outcome,
		"limit":   limit,
	}
	parsed, err := audit.ParseFilter(params, now)
	if err != nil {
		return nil, &usageError{strings.Replace(err.Error(), `query parameter "`, `option "--`, 1)}
	}
	for name, t := range map[string]time.Time{"since": parsed.Since, "until": parsed.Until} {
		if !t.IsZero() {
			params[name] = t.UTC().Format(time.RFC3339Nano)
		}
	}
	return params, nil
}

// showAuditLog implements `weir audit`.
func showAuditLog(ctx context.Context, e *commandInvocation) error {
	query, err := e.opts.auditFilter.query(e.opts.requestFilter.limit, time.Now())
	if err != nil {
		return err
	}
	list, err := audit.ListEndpoint.Call(ctx, e.client, query)
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) {
		writeAuditEntries(w, list.Entries)
		for _, note := range auditNotes(&list) {
			fmt.Fprintf(e.errOut, "weir: %s\n", escapeUnprintable(note))
		}
	})
}

func writeAuditEntries(w io.Writer, entries []audit.Entry) {
	if len(entries) == 0 {
		fmt.Fprintln(w, "no matching entries")
		return
	}
	var t textTable
	t.addRow("TIME", "PERSON", "SOURCE", "NODE", "ACTION", "TARGET", "OUTCOME", "REASON", "DETAILS", "AUTHENTICATION")
	for i := range entries {
		entry := &entries[i]
		outcome := string(entry.Outcome)
		if entry.InProgress {
			outcome = "in progress"
		}
		if entry.Count > 1 {
			outcome += fmt.Sprintf(" (%d times)", entry.Count)
		}
		source := cmp.Or(strings.TrimSpace(entry.Source+" "+entry.Address), "-")
		details := strings.TrimPrefix(entry.Details+prefixIfNonEmpty("; ", entry.Error), "; ")
		t.addRow(entry.Time.Local().Format(time.DateTime), cmp.Or(entry.Person, "-"), source, entry.Node, entry.Action,
			cmp.Or(entry.Target, "-"), outcome, cmp.Or(entry.Reason, "-"), details, entry.Authentication)
	}
	t.write(w)
}

// auditNotes returns the ways in which a list may be incomplete.
func auditNotes(list *audit.List) (notes []string) {
	if list.More {
		notes = append(notes, "older entries match too; use --limit or --until to see them")
	}
	for _, n := range list.Missing {
		notes = append(notes, fmt.Sprintf("node %s is %s; entries that it could not send to the others are missing", n.Node, n.Reason))
	}
	if list.Warning != "" {
		notes = append(notes, list.Warning)
	}
	return notes
}
