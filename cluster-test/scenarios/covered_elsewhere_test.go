package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// coveredScenario is a failure scenario that the named tests cover.
type coveredScenario struct{ id, what, tests string }

// coveredScenarios returns the scenarios that are tested elsewhere. Simulated time, corrupt files and unauthenticated
// nodes need no full cluster.
func coveredScenarios() []coveredScenario {
	return []coveredScenario{
		{"T10", "only the nodes that probe a backend cannot reach it", "lb/health TestClusterOneNodeCannotReachServer TestClusterPartitionedNodeChecksAll"},
		{"T12", "updates arrive late, duplicated and out of order", "gossip TestMergeLaws TestReplay; consensus TestRetriesAreDeduplicated"},
		{
			"T13",
			"clocks are skewed",
			"consensus TestLogTimeResetAfterLeaderClockSkew TestClockSkewIsLoggedOnce; " +
				"lb/sticky TestFutureTimestampsAreCapped; node/monitor TestClockSkew",
		},
		{
			"T14",
			"disks are full",
			"consensus TestLowDiskSpace TestAllDisksAreAlmostFull TestHistoryOnAFullDisk; " +
				"cluster-test/scenarios TestClusterFullDisk; cluster-test/e2e/management TestStandaloneDiskFaults",
		},
		{"T15", "the leader's disk hangs", "consensus TestClusterConvergesAfterLeaderFaults TestLeaderDiskFailure TestFailStopStaysFailedAfterHungWrite"},
		{"T16", "a disk fails during an election", "consensus TestDiskTurnsReadOnly TestFailStopFailsOnceAndPermanently"},
		{"T17", "files in the data directory are corrupt",
			"consensus TestCorruptStoreIsQuarantined TestCorruptSnapshotAndLastGoodState TestStandaloneWithCorruptStore " +
				"TestStoreTruncatedWhileOpen; cluster-test/e2e/management TestStandaloneDamagedFiles"},
		{"T18", "a node returns with an old data directory, or after a long time",
			"cluster-test/e2e/clustering TestClusterDataRolledBack; consensus TestRestartAfterSnapshotInstall"},
		{"T19", "a node loses its data directory or changes its address", "cluster-test/e2e/clustering TestClusterReportsOutOfSyncNodes TestMoveAllMachines"},
		{"T20", "a removed node returns", "cluster-test/simulation TestRemovedWhileOffline"},
		{"T22", "an upgrade fails, before or soon after the new process serves", "cmd/weir TestFailedUpgrade"},
		{"T24", "200 operators change the same servers concurrently", "consensus TestNothingIsLostWhenTheLeaderDies"},
		{"T25", "all machines are replaced, one by one", "cluster-test/e2e/clustering TestReplaceMachinesOneByOne; consensus TestVoteIsHandedOver"},
		{"T26", "new nodes start at the same time, in any order",
			"cluster-test/e2e/clustering TestClusterForms; consensus TestPromiseIsExclusive TestManyStartAtOnce"},
		{"T27", "gossip keys rotate while a node is down; foreign nodes connect",
			"gossip TestKeyRotation; cluster-test/e2e/clustering TestClusterRejectsForeignNodes"},
		{"T28", "a node has a wrong certificate, or only the gossip key", "cluster-test/simulation TestUnauthenticatedNodesRejected; gossip TestImpostors"},
		{"T30", "DNS times out, fails or gives inconsistent answers",
			"discovery TestWatch TestUnresponsiveServerIsQueriedLast; node/poolsync TestNodesVoteOnServers"},
		{"T31", "DNS changes while there is no leader", "node/poolsync TestDNSWithoutLeader"},
		{"T33", "the virtual IP's holder stops, crashes, hangs or is partitioned",
			"cluster-test/scenarios TestFailoverOfVirtualIP TestVirtualIPFirewall TestVirtualIPProcessFailures TestVirtualIPAfterPartition"},
		{"T34", "a node crashes while it learns sessions",
			"cluster-test/simulation TestLoginsSurviveCrashRestartAndKeyRotation; node/statesync TestSessionsAtRate"},
		{"T35", "clients exceed a cluster-wide rate limit", "cluster-test/simulation TestThreeNodesAdmitAsManyRequestsAsOne"},
		{"T36", "100 nodes join, leave and are partitioned", "gossip TestLargeCluster TestJoinStorm TestPartition"},
		{"T40", "a single node is killed during writes; it grows to three nodes",
			"cluster-test/e2e/management TestKillWhileWriting; consensus TestStandaloneGrowsAndIgnoresOtherCluster"},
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
	for _, p := range coveredScenarios() {
		for part := range strings.SplitSeq(p.tests, "; ") {
			words := strings.Fields(part)
			source := readTestFiles(t, words[0])
			for _, test := range words[1:] {
				if !strings.Contains(source, "\nfunc "+test+"(") {
					t.Errorf("%s: there is no %s in %s", p.id, test, words[0])
				}
			}
		}
	}
}

// readTestFiles returns the text of all test files in a directory of the repository.
func readTestFiles(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(harness.RepoRoot, dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		source.Write(text)
	}
	return source.String()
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
	readme := words("../README.md")
	_, shown, _ := strings.Cut(readme[max(strings.LastIndex(readme, "```go "), 0):], "```go ")
	shown, _, _ = strings.Cut(shown, " ```")
	if shown == "" || !strings.Contains(words("network_faults_test.go"), shown) {
		t.Errorf("no scenario matches the README's example %q", shown)
	}
}
