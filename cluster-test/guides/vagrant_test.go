package guides

import (
	"errors"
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

// TestVagrant provisions the machines of vagrant/Vagrantfile with its scripts and follows the walkthrough in
// vagrant/README.md.
func TestVagrant(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for _, name := range []string{"node", "dnsmasq", "curl", "openssl"} {
		program.Require(t, name)
	}
	net := network.New(t, "192.168.33.0/24")
	net.Host("host", "192.168.33.1") // the computer that runs Vagrant
	weir := makeSyncedDir(t)
	f := newDocRunner(t, "lb1", "lb2", "lb3")
	f.Adapt = func(_, text string) string {
		return strings.NewReplacer("--timeout 1m", "--timeout 2s", "--binary /usr/sbin/weir", "--binary /usr/sbin/weir --watch 1s").Replace(text)
	}
	text, err := os.ReadFile(filepath.Join(harness.RepoRoot, "vagrant", "Vagrantfile"))
	if err != nil {
		t.Fatal(err)
	}
	var starting sync.WaitGroup
	for _, m := range regexp.MustCompile(`"(\w+)" +=> \["([0-9.]+)", "(\w+\.sh)"\]`).FindAllStringSubmatch(string(text), -1) {
		machine := net.Machine(m[1], m[2], weir)
		f.Machines[m[1]] = machine
		starting.Go(func() { machine.Run("/weir/vagrant/" + m[3] + " " + m[2]) })
	}
	starting.Wait()
	if len(f.Machines) != 7 {
		t.Fatalf("%d machines in the Vagrantfile", len(f.Machines))
	}
	f.client = f.Machines["client"].Host

	f.awaitSite("https://192.168.33.20/webapp/")
	f.RunSection("vagrant/README.md", "## Check the cluster")
	f.powerOffHolderUnderLoad()
	f.RunSection("vagrant/README.md", "## Drain a node")
	f.RunSection("vagrant/README.md", "## Upgrade all nodes")
	f.awaitSite("https://192.168.33.20/webapp/")
}

// powerOffHolderUnderLoad powers off the node that holds the virtual IP while the client sends requests.
func (f *docRunner) powerOffHolderUnderLoad() {
	f.T.Helper()
	client := f.Machines["client"]
	visits := client.Shell("echo $$ >/tmp/visit.pid; exec visit >/tmp/visits")
	if err := visits.Start(); err != nil {
		f.T.Fatal(err)
	}
	countResponses := func() int {
		seen, _ := os.ReadFile(client.Path("/tmp/visits")) // missing until visit starts
		return len(regexp.MustCompile(`response from app[12]`).FindAll(seen, -1))
	}
	awaitResponse := func(when string, earlier int) {
		f.T.Helper()
		err := harness.WaitFor(f.T.Context(), func() error {
			if countResponses() <= earlier {
				return errors.New("the client was not served " + when)
			}
			return nil
		})
		if err != nil {
			f.T.Fatalf("%v:\n%s", err, client.Run("cat /tmp/visits"))
		}
	}
	awaitResponse("before the failover", 0)
	holder := f.holder()
	before := countResponses()
	holder.PowerOff()
	awaitResponse("after the failover", before)
	client.Run("kill $(cat /tmp/visit.pid)")
	if err := visits.Wait(); err != nil {
		f.T.Fatal(err)
	}
	f.T.Logf("%s held the address; the client saw:\n%s", holder.Name, client.Run("cat /tmp/visits"))
	f.awaitSite("https://192.168.33.20/webapp/")
	holder.PowerOn()
}

// makeSyncedDir creates the directory that the machines see as /weir, as `vagrant up` does.
func makeSyncedDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, part := range []string{"vagrant", "examples/app"} {
		if err := os.CopyFS(filepath.Join(dir, part), os.DirFS(filepath.Join(harness.RepoRoot, part))); err != nil {
			t.Fatal(err)
		}
	}
	deb := harness.DebianPackage(t)
	packages := filepath.Join(dir, "bin", "packages")
	if err := os.MkdirAll(packages, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(deb, filepath.Join(packages, filepath.Base(deb))); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(filepath.Join(dir, "vagrant", "prepare.sh")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}
