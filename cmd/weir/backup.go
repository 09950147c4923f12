package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/node/backup"
	"github.com/weir-lb/weir/node/control"
)

// transferTimeout replaces commandTimeout for a backup or restore, which may have millions of keyval entries.
const transferTimeout = 15 * time.Minute

// standardStream as a file name means stdin or stdout.
const standardStream = "-"

func backupCommand() subcommand {
	return subcommand{"backup", "FILE", "save runtime changes, keys, keyval zones and history to a file; - is stdout", 1, 1, []string{"--force"}, saveBackup}
}

func restoreCommand() subcommand {
	return subcommand{"restore", "FILE", "replace the runtime state of all nodes by a backup; - is stdin", 1, 1, append(reasonOptions(), "--force", "--check"), restoreBackup}
}

// forceHelp returns what --force means, by command.
func forceHelp() map[string]string {
	return map[string]string{"backup": "save what this node knows if there is no quorum", "restore": "accept a backup from a cluster with another name"}
}

func saveBackup(ctx context.Context, e *nodeCommand) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
	defer cancel()
	file, err := e.client.Backup(ctx, e.option.force)
	if err != nil {
		return explainUnsupported(err)
	}
	b, err := backup.Decode(file)
	if err != nil {
		return err
	}
	name := e.args[0]
	if name == standardStream {
		_, err = e.out.Write(file)
		return err
	}
	if err := writePrivate(name, file); err != nil {
		return fmt.Errorf("cannot write the backup to %q (%w)", name, errno.Of(err))
	}
	summary := b.Summary()
	return e.print(summary, func(w io.Writer) { writeSummary(w, "saved", name, &summary) })
}

// writePrivate atomically replaces a file by one that only its owner can read. A device or pipe is written to instead.
func writePrivate(name string, content []byte) error {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return os.WriteFile(name, content, 0o600)
	}
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	return durable.WriteFile(name, content, 0o600)
}

func readBackup(name string) ([]byte, error) {
	in := os.Stdin
	if name != standardStream {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	file, err := io.ReadAll(io.LimitReader(in, control.MaxBackup+1))
	if len(file) > control.MaxBackup {
		return nil, syscall.EFBIG
	}
	return file, err
}

func restoreBackup(ctx context.Context, e *nodeCommand) error {
	name := e.args[0]
	file, err := readBackup(name)
	if err != nil {
		return fmt.Errorf("cannot read the backup %q (%w)", name, errno.Of(err))
	}
	b, err := backup.Decode(file)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	summary := b.Summary()
	if e.option.check {
		return e.print(summary, func(w io.Writer) { writeSummary(w, "verified", name, &summary) })
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), transferTimeout)
	defer cancel()
	e.client.Reason = e.option.reason
	done, err := e.client.Restore(ctx, file, e.option.force)
	if errors.As(err, new(*control.UnreachableError)) {
		return fmt.Errorf("%w (a backup is restored into a running weir: start it first)", err)
	}
	if err != nil {
		return explainUnsupported(err)
	}
	return e.print(struct {
		backup.Summary
		control.RestoreOutcome
	}{summary, done}, func(w io.Writer) {
		writeSummary(w, "restored", name, &summary)
		for _, text := range done.Warnings {
			fmt.Fprintln(w, "warning:", printable(text))
		}
		if done.Previous != "" {
			fmt.Fprintln(w, "the previous state is saved in", printable(done.Previous))
		}
	})
}

func writeSummary(w io.Writer, verb, name string, s *backup.Summary) {
	origin := ""
	if s.Cluster != "" {
		origin = fmt.Sprintf(" on node %s of cluster %s", s.Node, s.Cluster)
	}
	fmt.Fprintln(w, printable(fmt.Sprintf("%s %s, taken %s%s", verb, name, s.Created.Local().Format(time.DateTime), origin)))
	fmt.Fprintf(w, "servers with runtime changes: %d; keyval zones: %d, entries: %d; keys: %d; history entries: %d\n", s.Servers, s.Zones, s.Entries, s.Keys, s.Changes)
	if s.Stale {
		fmt.Fprintln(w, "warning: taken without a quorum, so it may lack acknowledged changes")
	}
}
