package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
)

// fakeCloudCommand stands for the commands that the example hooks call. It answers their queries with $CURRENT, and records the rest.
const fakeCloudCommand = `#!/bin/sh
case "${0##*/} $*" in
"cloud-init query instance_id" | "hostname -s") echo lb1 ;;
"cloud-init query region") echo eu-west-1 ;;
"cat /etc/weir/hcloud.token") echo token ;;
*describe*) printf "$CURRENT\n"; exit "$QUERY_STATUS" ;;
*) echo "${0##*/} $*"; exit "$MOVE_STATUS" ;;
esac
`

// The example hooks move an address only if it is elsewhere, and fail if the provider's command does.
func TestCloudHookExamples(t *testing.T) { // not parallel: a concurrent fork would keep the new script open for writing
	bin := t.TempDir()
	harness.WriteTree(t, bin, map[string]string{"fake": fakeCloudCommand})
	if err := os.Chmod(filepath.Join(bin, "fake"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"aws", "gcloud", "hcloud", "cloud-init", "hostname", "cat"} {
		if err := os.Symlink("fake", filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	const instances = "https://www.googleapis.com/compute/v1/projects/shop/zones/europe-west1-b/targetInstances/"
	for _, c := range []struct{ hook, here, elsewhere, move string }{
		{
			hook:      "aws.sh",
			here:      `eipalloc-1\tlb1`,
			elsewhere: `eipalloc-1\tNone`,
			move:      "aws ec2 associate-address --allocation-id eipalloc-1 --instance-id lb1 --allow-reassociation --output text",
		},
		{
			hook:      "google-cloud.sh",
			here:      instances + "lb1",
			elsewhere: instances + "lb11",
			move: "gcloud compute forwarding-rules set-target weir --region europe-west1 " +
				"--target-instance lb1 --target-instance-zone europe-west1-b --quiet",
		},
		{hook: "hetzner.sh", here: "lb1", elsewhere: "", move: "hcloud floating-ip assign weir lb1"},
	} {
		for _, call := range []struct {
			event, current, queryStatus, moveStatus, want string
			fails                                         bool
		}{
			{event: "take", current: c.elsewhere, queryStatus: "0", moveStatus: "0", want: c.move},
			{event: "take", current: c.here, queryStatus: "0", moveStatus: "0"},
			{event: "take", current: c.elsewhere, queryStatus: "0", moveStatus: "1", want: c.move, fails: true},
			{event: "take", current: c.here, queryStatus: "1", moveStatus: "0", fails: true},
			{event: "release", current: c.elsewhere, queryStatus: "0", moveStatus: "0"},
		} {
			cmd := exec.Command(filepath.Join(harness.RepoRoot, "examples", "cloud", c.hook), call.event, "203.0.113.10", "lo")
			cmd.Env = []string{
				"PATH=" + bin + ":/usr/bin:/bin", "TMPDIR=" + bin,
				"CURRENT=" + call.current, "QUERY_STATUS=" + call.queryStatus, "MOVE_STATUS=" + call.moveStatus,
			}
			out, err := cmd.CombinedOutput()
			if got := strings.TrimSpace(string(out)); got != call.want || (err != nil) != call.fails {
				t.Errorf("%s %+v: got %q, %v", c.hook, call, got, err)
			}
		}
	}
}
