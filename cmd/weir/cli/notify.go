package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/monitor"
)

// notifySubcommands returns the subcommands of `weir notify`.
func notifySubcommands() []subcommand {
	return []subcommand{{"test", "", "Run this node's notification programs with a test message", 0, 0, []string{"--reason"}, testNotifications}}
}

func testNotifications(ctx context.Context, e *commandInvocation) error {
	r, err := monitor.NotifyTestEndpoint.Send(ctx, e.client, nil, admin.None{})
	if err != nil {
		return err
	}
	if err := e.printResult(r, func(w io.Writer) { writeNotifyTest(w, r.Runs) }); err != nil {
		return err
	}
	if slices.ContainsFunc(r.Runs, func(run monitor.NotifyTestRun) bool { return run.Error != "" }) {
		return errors.New("a notification program has failed")
	}
	return nil
}

func writeNotifyTest(w io.Writer, runs []monitor.NotifyTestRun) {
	for _, run := range runs {
		result := "sent"
		if run.Error != "" {
			result = "failed: " + run.Error
		}
		fmt.Fprintln(w, escapeUnprintable(run.Program+": "+result))
		for line := range strings.Lines(run.Output) {
			fmt.Fprintln(w, "  "+escapeUnprintable(strings.TrimRight(line, "\r\n")))
		}
	}
}
