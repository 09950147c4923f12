package clustertest

import (
	"fmt"
	"go/ast"
	"os"
	"strings"
	"testing"
)

// coveredScenario is a failure scenario that the named tests cover.
type coveredScenario struct{ id, what, tests string }

// coveredScenarios returns the scenarios that are tested elsewhere. Simulated time, corrupt files and unauthenticated
// nodes need no full cluster.
func coveredScenarios() []coveredScenario {
	return []coveredScenario{
		{"T10", "those who check a server are cut off from it, others are not", "lb/health TestClusterOneNodeCannotReachServer TestClusterPartitionedNodeChecksAll"},
		{"T12", "news come late, twice, and in another order", "gossip TestMergeLaws TestReplay; consensus TestRetriesAreDeduplicated"},
		{"T13", "clocks are wrong", "consensus TestLogTimeResetAfterLeaderClockSkew TestClockSkewIsLoggedOnce; lb/upstream TestFutureTimestampsAreCapped"},
		{"T14", "disks are full", "consensus TestLowDiskSpace TestAllDisksAreAlmostFull TestHistoryOnAFullDisk"},
		{"T15", "the disk of the leader hangs", "consensus TestClusterConvergesAfterLeaderFaults TestLeaderDiskFailure TestFailStopStaysFailedAfterHungWrite"},
		{"T16", "a disk fails in the middle of an election", "consensus TestDiskTurnsReadOnly TestFailStopFailsOnceAndPermanently"},
		{"T17", "files of the data folder are damaged", "consensus TestCorruptStoreIsQuarantined TestCorruptSnapshotAndLastGoodState TestStandaloneWithCorruptStore"},
		{"T18", "a node is back with an old folder, or after a long time", "cluster-test TestClusterDataRolledBack; consensus TestLogGapCoveredBySnapshot"},
		{"T19", "a node has lost its folder, or moved to another address", "cluster-test TestClusterReportsOutOfSyncNodes TestMoveAllMachines"},
		{"T20", "a node is back that was removed", "node TestRemovedWhileOffline"},
		{"T22", "a new program fails, before it serves or soon after", "cmd/weir TestFailedUpgrade"},
		{"T24", "two hundred operators change the same servers", "consensus TestNothingIsLostWhenTheLeaderDies"},
		{"T25", "all machines are replaced, one by one", "cluster-test TestReplaceMachinesOneByOne; consensus TestVoteIsHandedOver"},
		{"T26", "new nodes start at the same time, in any order", "cluster-test TestClusterForms; consensus TestPromiseIsExclusive TestManyStartAtOnce"},
		{"T27", "keys of gossip change while a node is away; strangers come", "gossip TestKeyRotation; cluster-test TestClusterRejectsForeignNodes"},
		{"T28", "somebody has a wrong certificate, or only the key of gossip", "node TestUnauthenticatedNodesRejected; gossip TestImpostors"},
		{"T30", "DNS is silent, wrong, or says something else each time", "discovery TestWatch TestUnresponsiveServerIsQueriedLast; node TestMassRemovalNeedsConfirmation"},
		{"T31", "DNS changes while nobody leads", "node TestDNSWithoutLeader"},
		{"T33", "the node with the virtual address stops, dies, hangs, is cut off", "cluster-test TestFailoverOfVirtualIP TestVirtualIPFirewall TestVirtualIPProcessFailures"},
		{"T34", "a node dies that learns sessions all the time", "cluster-test TestClusterSessionAffinity; node TestSessionsAtRate"},
		{"T35", "clients of all nodes go beyond a common limit", "cluster-test TestClusterWideRateLimit"},
		{"T36", "a hundred nodes come, go, and fall apart", "gossip TestLargeCluster TestJoinStorm TestPartition"},
		{"T40", "a single node is killed while it writes; one becomes three", "cluster-test TestKillWhileWriting; consensus TestStandaloneGrowsAndIgnoresOtherCluster"},
	}
}

// printCoveredScenarios prints the last rows of the scenario table.
func printCoveredScenarios() {
	for _, p := range coveredScenarios() {
		fmt.Printf("%-4s %-62s by      %s\n", p.id, p.what, p.tests)
	}
}

// TestCoveringTestsExist checks that the tests named in coveredScenarios exist.
func TestCoveringTestsExist(t *testing.T) {
	t.Parallel()
	there := map[string]bool{}
	for _, s := range loadRepository(t).files {
		for _, d := range s.ast.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				there[s.dir+" "+f.Name.Name] = true
			}
		}
	}
	for _, p := range coveredScenarios() {
		for part := range strings.SplitSeq(p.tests, "; ") {
			words := strings.Fields(part)
			for _, test := range words[1:] {
				if !there[words[0]+" "+test] {
					t.Errorf("%s: there is no %s in %s", p.id, test, words[0])
				}
			}
		}
	}
}

// TestReadmeScenarioMatchesSource checks that the scenario shown in README.md matches the code.
func TestReadmeScenarioMatchesSource(t *testing.T) {
	t.Parallel()
	words := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(strings.Fields(string(text)), " ")
	}
	_, shown, _ := strings.Cut(words("README.md"), "```go ")
	shown, _, _ = strings.Cut(shown, " ```")
	if shown == "" || !strings.Contains(words("scenario_network_test.go"), shown) {
		t.Errorf("no story is told as %q", shown)
	}
}
