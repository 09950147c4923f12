package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/keyvals"
)

// keyvalSubcommands returns the subcommands of `weir keyval`.
func keyvalSubcommands() []subcommand {
	list := []subcommand{
		{"list", "[ZONE]", "List the entries of all zones, or of one", 0, 1, optionsForReadCommands(), listKeyvals},
		{"get", "ZONE KEY", "Print the value of a key", 2, 2, optionsForReadCommands(), getKeyval},
		{"set", "ZONE KEY VALUE", "Add a key or change its value", 3, 3, append(optionsForWritesWithReason(), "--ttl"), editKeyval},
		{"delete", "ZONE KEY", "Delete a key", 2, 2, optionsForWritesWithReason(), editKeyval},
		{"history", "[ZONE]", "List recent changes", 0, 1, optionsForReadCommands(), showKeyvalHistory},
		{"undo", "NUMBER", "Undo a change, by its number in the history", 1, 1, optionsForWritesWithReason(), undoKeyval},
	}
	for i, v := range list {
		list[i].handler = func(ctx context.Context, e *commandInvocation) error {
			if slices.Contains(e.args[:min(len(e.args), 2)], "") { // an empty argument (perhaps an unset shell variable) would select all zones or keys
				return &usageError{"an argument is empty; usage: weir keyval " + v.usage()}
			}
			return v.handler(ctx, e)
		}
	}
	return list
}

func listKeyvals(ctx context.Context, e *commandInvocation) error {
	zones, err := keyvals.EntriesEndpoint.Call(ctx, e.client, admin.Params{"zone": strings.Join(e.args, ""), "key": ""})
	if err != nil {
		return err
	}
	return e.printResult(zones, func(w io.Writer) {
		var t textTable
		t.addRow("ZONE", "KEY", "VALUE", "EXPIRES")
		for _, z := range zones {
			if len(z.Entries) == 0 {
				t.addRow(z.Name, "(none)")
			}
			for _, entry := range z.Entries {
				t.addRow(z.Name, entry.Key, entry.Value, stateChangeTimeText(nil, entry.Expires))
			}
		}
		t.write(w)
	})
}

func getKeyval(ctx context.Context, e *commandInvocation) error {
	zones, err := keyvals.EntriesEndpoint.Call(ctx, e.client, admin.Params{"zone": e.args[0], "key": e.args[1]})
	if err != nil {
		return err
	}
	if len(zones) == 0 || len(zones[0].Entries) == 0 {
		return admin.Errorf(admin.KeyvalNotFound, "keyval zone %q has no key %q", e.args[0], e.args[1])
	}
	entry := zones[0].Entries[0]
	return e.printResult(entry, func(w io.Writer) { fmt.Fprintln(w, escapeUnprintable(entry.Value)) })
}

// editKeyval implements `weir keyval set` and, without a value, `weir keyval delete`.
func editKeyval(ctx context.Context, e *commandInvocation) error {
	edit := keyvals.Edit{Key: e.args[1]}
	if len(e.args) > 2 {
		edit.Value = &e.args[2]
	}
	if ttl := e.opts.keyvalTTL; ttl != nil {
		edit.TTLMS = ttl.Milliseconds()
		if edit.TTLMS == 0 {
			return &usageError{"--ttl must be at least 1ms"}
		}
	}
	r, err := keyvals.EditEndpoint.Send(ctx, e.client, admin.Params{"zone": e.args[0]}, edit)
	action := "deleted"
	if r.Entry != nil {
		action = "set to " + keyvalEntryText(r.Entry)
	}
	return e.printKeyvalResult(r, err, fmt.Sprintf("keyval zone %s: key %s %s", e.args[0], e.args[1], action))
}

func undoKeyval(ctx context.Context, e *commandInvocation) error {
	r, err := keyvals.UndoEndpoint.Call(ctx, e.client, admin.Params{"index": e.args[0]})
	return e.printKeyvalResult(r, err, fmt.Sprintf("change %s undone", e.args[0]))
}

// printKeyvalResult is like printChangeResult, and includes the new entry in JSON.
func (e *commandInvocation) printKeyvalResult(r keyvals.EditResult, err error, text string) error {
	if err == nil && e.opts.printsJSON() {
		return e.writeJSON(e.out, r)
	}
	return e.printChangeResult(r.Result, err, "%s", text)
}

// keyvalEntryText returns the quoted value of an entry with its expiry time, or "none".
func keyvalEntryText(e *keyvals.Entry) string {
	switch {
	case e == nil:
		return "none"
	case e.Expires.IsZero():
		return strconv.Quote(e.Value)
	}
	return strconv.Quote(e.Value) + " until " + e.Expires.Local().Format(time.DateTime)
}

func showKeyvalHistory(ctx context.Context, e *commandInvocation) error {
	list, err := keyvals.ChangesEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(c keyvals.Change) bool { return len(e.args) == 1 && c.Zone != e.args[0] })
	return e.printResult(list, func(w io.Writer) {
		var t textTable
		t.addRow("CHANGE", "TIME", "USER", "ZONE", "KEY", "ACTION", "BEFORE", "AFTER", "REASON")
		for _, c := range list {
			action := "set"
			if c.Undoes != 0 {
				action = fmt.Sprint("undo ", c.Undoes)
			} else if c.After == nil {
				action = "delete"
			}
			t.addRow(strconv.FormatUint(c.Index, 10), c.Time.Local().Format(time.DateTime), c.Actor+prefixIfNonEmpty(" on ", c.Node), c.Zone, c.Key,
				action, keyvalEntryText(c.Before), keyvalEntryText(c.After), c.Reason)
		}
		t.write(w)
	})
}
