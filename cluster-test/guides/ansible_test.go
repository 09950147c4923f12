package guides

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
)

// TestAnsibleExample runs the playbook twice over SSH, on two machines that have a repository with weir's package.
func TestAnsibleExample(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, name := range []string{"ansible-playbook", "sshd", "apt-ftparchive"} {
		program.Require(t, name)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(harness.RepoRoot, "examples/ansible"))); err != nil {
		t.Fatal(err)
	}
	prepare := exec.Command("sh", "-ec", `cp "$0" .; apt-ftparchive packages . >Packages; ssh-keygen -q -t ed25519 -N '' -f id_ed25519`,
		harness.DebianPackage(t))
	prepare.Dir = dir
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	net := network.New(t, "192.168.33.0/24")
	var machines []*network.Machine
	var starting sync.WaitGroup
	for i := range 2 {
		m := net.Machine(fmt.Sprint("lb", i+1), fmt.Sprint("192.168.33.", 21+i), dir)
		machines = append(machines, m)
		starting.Go(func() {
			m.Run(`set -e; rm -rf /usr/sbin/policy-rc.d /etc/apt/sources.list.d/* /var/lib/apt/lists/*
				echo 'deb [trusted=yes] file:/weir ./' >/etc/apt/sources.list; apt-get -qq update
				mkdir -p -m 700 .ssh; cp /weir/id_ed25519 .ssh/; cp /weir/id_ed25519.pub .ssh/authorized_keys
				echo 'StrictHostKeyChecking accept-new' >.ssh/config; echo 'UsePAM no' >/etc/ssh/sshd_config.d/quick.conf; systemctl -q start ssh`)
		})
	}
	starting.Wait()
	command := strings.TrimSpace(harness.CodeBlocks(t, "docs/guides/ansible.md", "")[0].Text)
	for _, want := range []string{"4 2", "0 0"} {
		out := machines[0].Run(`cd /weir && ANSIBLE_PIPELINING=1 ` + command + ` --limit lb1,lb2 \
			-e 'watch=0 ansible_python_interpreter=/usr/bin/python3' </dev/null`)
		var changed []string
		for _, m := range regexp.MustCompile(`changed=(\d+)`).FindAllStringSubmatch(out, -1) {
			changed = append(changed, m[1])
		}
		if strings.Join(changed, " ") != want {
			t.Fatalf("the numbers of changes are not %s:\n%s", want, out)
		}
	}
	if got := machines[1].Run("weir config version && weir upstream list"); !strings.HasPrefix(got, "1\n") || !strings.Contains(got, "192.168.33.12") {
		t.Errorf("the second node reports:\n%s", got)
	}
}
