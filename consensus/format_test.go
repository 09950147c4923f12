package consensus

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/internal/testing/golden"
)

// TestFormatsAreStable pins the RPCs and files that released binaries read. See docs/internals/formats.md before you update the
// golden file.
func TestFormatsAreStable(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	fmt.Fprintln(&out, "request", golden.FillAndMarshalJSON(t, &rpcRequest{}))
	fmt.Fprintln(&out, "response", golden.FillAndMarshalJSON(t, &rpcResponse{}))
	fmt.Fprintln(&out, "status", golden.FillAndMarshalJSON(t, &Status{}))
	fmt.Fprintln(&out, historyFile, golden.FillAndMarshalJSON(t, &storedHistory{}))
	fmt.Fprintln(&out, recoveryFile, golden.FillAndMarshalJSON(t, &recoveryRecord{}))
	fmt.Fprintln(&out, epochFile, golden.FillAndMarshalJSON(t, &logEpoch{}))
	fmt.Fprintf(&out, "%s %x\n", keyHardState, (&hardState{term: 1, voteTerm: 2, votedFor: []byte("a")}).encode())
	fmt.Fprintf(&out, "kinds %q\n", []string{rpcHello, rpcPropose, rpcReadIndex, rpcTransferLeadership, rpcReplaceVoter, rpcReadmit, rpcBootstrapPromise})
	fmt.Fprintf(&out, "codes %q\n", []string{codeOK, codeNoLeader, codeOutcomeUnknown, codeOutdatedNodes, codeRefused})
	fmt.Fprintf(&out, "files %q\n", []string{raftDirName, storeFile, snapshotDirName, lastGoodFile})
	golden.Compare(t, "testdata/formats.golden", out.String())
}
