package matrix

import (
	"context"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
)

func rollOperations() []*operation {
	const path = "/upstreams/{upstream}/roll"
	return []*operation{
		{name: "roll-report", covers: []string{"PUT " + path, "roll traffic", "roll monitor"}, prepare: prepareRollReport},
		{name: "roll-delete", covers: []string{"DELETE " + path}, prepare: prepareRollDeletion},
	}
}

// poolCall returns the run function of an operation on the upstream "pool" that has no command of its own.
func poolCall[Body any](e admin.Endpoint[Body, admin.Result], body Body) func(via *node) result {
	return func(via *node) result {
		r := result{via: via, command: e.Method + " " + e.Path}
		_, err := query(via, func(client *controltest.Client, ctx context.Context) (admin.Result, error) {
			return e.Send(ctx, client, admin.Params{"upstream": "pool"}, body)
		})
		if err != nil {
			r.output = err.Error()
			r.exitCode = max(1, map[admin.ErrorCode]int{admin.NoQuorum: exitNoQuorum, admin.OutcomeUnknown: exitOutcomeUnknown}[admin.CodeOf(err)])
		}
		via.c.record.logf("%v: exit code %d\n%s", r, r.exitCode, r.output)
		return r
	}
}

func reportRoll(c *cluster, id string) func(via *node) result {
	server := rollreport.Server{Addresses: []string{c.backend(9001)}, Phase: rollreport.Pending}
	return poolCall(rolls.ReportEndpoint, rollreport.Report{ID: id, State: rollreport.Running, Servers: []rollreport.Server{server}})
}

func observeRoll(n *node) string {
	list, err := query(n, func(client *controltest.Client, ctx context.Context) ([]rollreport.Progress, error) {
		return rolls.ListEndpoint.Call(ctx, client, nil)
	})
	switch {
	case err != nil:
		return err.Error()
	case len(list) == 0:
		return "none"
	}
	return list[0].ID
}

func reportFirstRoll(c *cluster, via *node) {
	if r := reportRoll(c, "first")(via); r.exitCode != 0 {
		c.fatalf("%v: %s", r, r.output)
	}
}

func prepareRollReport(c *cluster, via *node) change {
	reportFirstRoll(c, via)
	return change{run: reportRoll(c, "second"), observe: observeRoll, before: "first", after: "second"}
}

func prepareRollDeletion(c *cluster, via *node) change {
	reportFirstRoll(c, via)
	return change{run: poolCall(rolls.DeleteEndpoint, admin.None{}), observe: observeRoll, before: "first", after: "none"}
}
