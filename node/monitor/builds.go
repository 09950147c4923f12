package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/internal/buildinfo"
)

// maxNodesPerBuild limits the names that the notice lists for each build.
const maxNodesPerBuild = 10

// tooOldProblems returns a problem for each node that runs although it is too old. It has not been refused if it started beside no node
// that served.
func tooOldProblems(reports []healthReport, nodes []string) (list []admin.Problem) {
	for i, r := range reports {
		if !buildinfo.IsTooOld(r.Version) {
			continue
		}
		text := fmt.Sprintf("node %s runs a version before %s", nodes[i], buildinfo.OldestPeer)
		p := problemKinds.New(KindNodeOutdated, nodes[i], text, "it cannot run beside the others")
		p.Action = "stop it, install the version of the others, and start it"
		list = append(list, p)
	}
	return list
}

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
