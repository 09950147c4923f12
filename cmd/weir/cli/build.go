package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
)

// runningBuild returns the build of the running weir, or "" if it does not tell.
func runningBuild(ctx context.Context, c *control.Client) string {
	status, _ := monitor.StatusEndpoint.Call(ctx, c, nil)
	return status.Build
}

// buildChange returns the end of the message about an upgrade, which is empty after a restart of the same build.
func buildChange(r *lifecycle.UpgradeResult) string {
	if r.Before.Build == r.After.Build {
		return ""
	}
	return escapeUnprintable("; the build changed from " + cmp.Or(r.Before.Build, "unknown") + " to " + cmp.Or(r.After.Build, "unknown"))
}

// addNodeInfo adds what the nodes say about themselves, if the running weir can ask them. That query also changes their states, so it
// cannot replace list.
func addNodeInfo(ctx context.Context, c *control.Client, list []members.Member) {
	detailed, _ := members.ListEndpoint.Call(ctx, c, admin.Params{"info": "true"})
	for _, d := range detailed {
		if i := slices.IndexFunc(list, func(m members.Member) bool { return m.ID == d.ID }); i >= 0 {
			list[i].Info = d.Info
		}
	}
}
