package guides

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
)

// TestProductionPairSurvivesLossOfVoter executes docs/guides/two-nodes.md on two machines with the weir package, and then
// docs/guides/witness.md.
func TestProductionPairSurvivesLossOfVoter(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	const guide, site = "docs/guides/two-nodes.md", "http://192.168.33.20/webapp/"
	f := startTwoMachines(t)
	f.RunSection(guide, "## Set up a pair")
	f.RunSection("docs/guides/high-availability.md", "## Apply a configuration")
	f.awaitSite(site)

	voter := f.Machines["lb1"]
	voter.PowerOff()
	f.awaitSite(site)
	f.RunSection(guide, "## Accept changes without the voter")

	voter.PowerOn()
	f.RunSection(guide, "## Bring the other node back")
	voter.Run(`weir upstream list app | grep "192.168.33.11:8080 .* down"`)
	f.awaitSite("http://192.168.33.21/webapp/")

	f.Nodes = []string{"lb1", "tie"} // the next token is for the witness
	f.RunSection("docs/guides/witness.md", "## Join the witness")
	if ports := f.Machines["tie"].Run("ss -Htln"); strings.Contains(ports, ":80 ") {
		t.Errorf("the witness still listens for clients:\n%s", ports)
	}
	f.Machines["lb2"].PowerOff() // it has been the only voter
	f.awaitSite(site)
	f.retry("lb1", "weir upstream up app 192.168.33.11:8080")
}

// startTwoMachines sets up the starting point of docs/guides/two-nodes.md, with the backends. A third machine is in another subnet.
func startTwoMachines(t *testing.T) *docRunner {
	t.Helper()
	net := network.New(t, "192.168.33.0/24")
	remote := network.New(t, "198.51.100.0/24")
	gateway := net.Host("gateway", "192.168.33.1")
	remote.Connect(gateway, "eth1", "198.51.100.1")
	gateway.Forward()
	harness.StartGuideBackends(t, net)
	deb := harness.DebianPackage(t)
	f := newDocRunner(t, "lb1", "lb2")
	f.client = net.Host("client", "192.168.33.30")
	f.Adapt = func(machine, text string) string {
		if strings.HasPrefix(text, "sudo weir upstream down") { // the page shows its error
			text = "exec 2>&1\n" + text
		}
		text = strings.ReplaceAll(text, "config apply", "config apply --now")
		return regexp.MustCompile(`--cluster-id [0-9a-f]+`).ReplaceAllStringFunc(text, func(string) string {
			return "--cluster-id " + f.clusterID(machine)
		})
	}
	var starting sync.WaitGroup
	for i, name := range f.Nodes {
		m := net.Machine(name, fmt.Sprint("192.168.33.", 21+i), filepath.Dir(deb))
		f.Machines[name] = m
		starting.Go(func() { m.Run("ip route add default via 192.168.33.1; " + installCommand(deb)) })
	}
	third := remote.Machine("tie", "198.51.100.7", filepath.Dir(deb))
	f.Machines["tie"] = third
	third.Run("ip route add default via 198.51.100.1; " + installCommand(deb))
	starting.Wait()
	return f
}
