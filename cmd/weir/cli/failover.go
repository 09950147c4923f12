package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/weir-lb/weir/node/failover/handover"
)

// showFailover implements `weir cluster failover`.
func showFailover(ctx context.Context, e *commandInvocation) error {
	report, err := handover.ReportEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(report, func(w io.Writer) { writeFailoverReport(w, report, time.Now()) })
}

func writeFailoverReport(w io.Writer, report handover.Report, now time.Time) {
	if report.Standalone {
		fmt.Fprintln(w, `this node is standalone, so no other node can take its clients; "weir cluster init" creates a cluster`)
		return
	}
	var t textTable
	t.addRow("ADDRESS", "NODE", "ROLE", "CAN-TAKE", "SINCE", "REASON")
	for _, a := range report.Addresses {
		address := cmp.Or(a.Address, a.Kind)
		if len(a.Holders) == 0 {
			t.addRow(address, "-", handover.RoleHolder, "-", "-", "no reachable node has it")
		}
		for _, n := range a.Nodes {
			since := "-"
			if !n.Since.IsZero() {
				since = max(now.Sub(n.Since), 0).Round(time.Second).String()
			}
			t.addRow(address, n.Node, n.Role, cmp.Or(n.CanTake, "-"), since, cmp.Or(n.Reason, "-"))
		}
	}
	t.write(w)
}
