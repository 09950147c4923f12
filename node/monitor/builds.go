package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
)

// maxNodesPerBuild limits the names that the notice lists for each build.
const maxNodesPerBuild = 10

// mixedBuildNotices returns a notice if the nodes run different builds. It is no problem, because an upgrade waits for a healthy
// cluster after each node.
func mixedBuildNotices(reports []healthReport, nodes []string) []admin.Problem {
	byBuild := map[string][]string{}
	for i, r := range reports {
		build := strings.TrimSuffix(r.Version+" build "+r.Build, " build ")
		byBuild[build] = append(byBuild[build], nodes[i])
	}
	if len(byBuild) < 2 {
		return nil
	}
	var parts []string
	for _, build := range slices.Sorted(maps.Keys(byBuild)) {
		names := byBuild[build]
		part := build + " on " + strings.Join(names[:min(len(names), maxNodesPerBuild)], ", ")
		if more := len(names) - maxNodesPerBuild; more > 0 {
			part += fmt.Sprintf(" and %d more", more)
		}
		parts = append(parts, part)
	}
	return []admin.Problem{problemKinds.New(kindMixedBuilds, "", "the nodes run different builds", strings.Join(parts, "; "))}
}
