package clustertest

import (
	"fmt"
	"go/ast"
	"os"
	"strings"
	"testing"
)

// proof names the tests that show of a bad day what a story would.
type proof struct{ id, what, tests string }

// proofs are the rows of the table that need no story here: simulated time, damaged files and strangers do without whole nodes.
func proofs() []proof {
	return []proof{
		{"T10", "those who check a server are cut off from it, others are not", "lb/health TestShareIsolatedNode TestShareIsland"},
		{"T12", "news come late, twice, and in another order", "gossip TestMergeLaws TestReplay; consensus TestRepeatedRequests"},
		{"T13", "clocks are wrong", "consensus TestWrongClockOfTheLeader TestClocksDiffer; lb/upstream TestClocksAhead"},
		{"T14", "disks are full", "consensus TestSpace TestAllDisksAreAlmostFull TestHistoryOnAFullDisk"},
		{"T15", "the disk of the leader hangs", "consensus TestNobodyStaysOut TestDiskOfTheLeaderFails TestGuardStaysPoisonedAfterAHungWrite"},
		{"T16", "a disk fails in the middle of an election", "consensus TestDiskTurnsReadOnly TestGuardFaultsOnceAndForGood"},
		{"T17", "files of the data folder are damaged", "consensus TestDamagedStores TestDamagedSnapshotAndImage TestAloneWithADamagedStore"},
		{"T18", "a node is back with an old folder, or after a long time", "cluster-test TestClusterDataRolledBack; consensus TestGapUnderASnapshot"},
		{"T19", "a node has lost its folder, or moved to another address", "cluster-test TestClusterStrays TestMoveAllMachines"},
		{"T20", "a node is back that was removed", "node TestRemovedWhileAway"},
		{"T22", "a new program fails, before it serves or soon after", "cmd/weir TestFailedUpgrade"},
		{"T24", "two hundred operators change the same servers", "consensus TestNothingIsLostWhenTheLeaderDies"},
		{"T25", "all machines are replaced, one by one", "cluster-test TestReplaceMachinesOneByOne; consensus TestVoteIsHandedOver"},
		{"T26", "new nodes start at the same time, in any order", "cluster-test TestClusterForms; consensus TestAPromiseIsGivenToOne TestManyStartAtOnce"},
		{"T27", "keys of gossip change while a node is away; strangers come", "gossip TestKeyRotation; cluster-test TestClusterRefuses"},
		{"T28", "somebody has a wrong certificate, or only the key of gossip", "node TestStrangers; gossip TestImpostors"},
		{"T30", "DNS is silent, wrong, or says something else each time", "discovery TestFollow TestSilentServer; node TestMassChange"},
		{"T31", "DNS changes while nobody leads", "node TestNamesWithoutLeader"},
		{"T33", "the node with the virtual address stops, dies, hangs, is cut off", "cluster-test TestVirtualAddress TestVirtualIPFirewall TestVirtualIPProcessFailures"},
		{"T34", "a node dies that learns sessions all the time", "cluster-test TestClusterKeepsClients; node TestSessionsAtRate"},
		{"T35", "clients of all nodes go beyond a common limit", "cluster-test TestClusterLimitsTogether"},
		{"T36", "a hundred nodes come, go, and fall apart", "gossip TestLargeCluster TestJoinStorm TestPartition"},
		{"T40", "a single node is killed while it writes; one becomes three", "cluster-test TestKillWhileWriting; consensus TestGrowthAndStrangers"},
	}
}

// printProofs ends the table.
func printProofs() {
	for _, p := range proofs() {
		fmt.Printf("%-4s %-62s by      %s\n", p.id, p.what, p.tests)
	}
}

// TestProofs: the tests are there that the table of stories names.
func TestProofs(t *testing.T) {
	t.Parallel()
	there := map[string]bool{}
	for _, s := range loadHouse(t).files {
		for _, d := range s.ast.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				there[s.dir+" "+f.Name.Name] = true
			}
		}
	}
	for _, p := range proofs() {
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

// TestStoryPage: the story that README.md shows is told like this.
func TestStoryPage(t *testing.T) {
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
	if shown == "" || !strings.Contains(words("story_link_test.go"), shown) {
		t.Errorf("no story is told as %q", shown)
	}
}
