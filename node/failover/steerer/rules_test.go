package steerer

import (
	"net/netip"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/internal/testing/program"
)

// enterNewNetwork moves the test's thread, which ends with the test, to a network namespace of its own.
func enterNewNetwork(t *testing.T) {
	program.RequireRoot(t)
	runtime.LockOSThread()
	program.SkipIfDenied(t, "create network namespaces", unix.Unshare(unix.CLONE_NEWNET))
}

func runNFT(t *testing.T, command string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program.Require(t, "nft"), command).CombinedOutput()
	if err != nil {
		t.Fatalf("nft %s: %v: %s", command, err, out)
	}
	return string(out)
}

// On many kernels, all other properties leak a socket for each connection; see nft.HasNonTransparentSocket. A table that an earlier
// process has left may use one.
func TestRulesAskSocketsOnlyForTransparency(t *testing.T) {
	t.Parallel()
	enterNewNetwork(t)
	s := newCheckedSteerer()
	defer s.conn.Close()
	for family, addr := range map[string]netip.Addr{"ip": sharedAddr, "ip6": netip.MustParseAddr("fd00::200")} {
		table := family + " " + tableName(addr)
		runNFT(t, strings.ReplaceAll("add table T; add chain T connection; add rule T connection socket wildcard 1 return", "T", table))
		a := &address{tableSpec: tableSpec{SteeringPlan: validPlan()}}
		peer := addr.Next()
		a.Addr = addr
		a.link.Addr = addr.Prev()
		a.Peers[0].Addr = peer
		a.Groups[0].Servers = []netip.Addr{a.link.Addr, peer}
		a.Groups[0].Search = []netip.Addr{peer}
		a.numberPeers()
		if err := s.writeTables(a, false); err != nil {
			t.Fatal(err)
		}
		uses := regexp.MustCompile(`\bsocket \w+`).FindAllString(runNFT(t, "list table "+table), -1)
		if !slices.Equal(slices.Compact(uses), []string{"socket transparent"}) {
			t.Errorf("the table %s has %q", table, uses)
		}
	}
}
