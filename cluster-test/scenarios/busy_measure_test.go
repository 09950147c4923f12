package scenarios

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// passingFault is a fault that ends by itself, and that needs to cost no connection.
type passingFault struct {
	name       string
	webSockets int
	files      int // that a node may open
	inject     func(s *busySite, holder *harness.Node)
}

func passingFaults() []passingFault {
	return []passingFault{
		{name: "switch is frozen for 4s", webSockets: 300, files: 19000, inject: func(s *busySite, _ *harness.Node) {
			defer s.subnet.Freeze()()
			sleepCtx(s.T.Context(), 4*time.Second)
		}},
		{name: "holder is paused for 6s", webSockets: 300, files: 19000, inject: func(s *busySite, holder *harness.Node) {
			pause(s.T.Context(), s.processesOf(holder), 6*time.Second)
		}},
		{name: "CPU is overloaded", webSockets: 100, files: 19000, inject: func(s *busySite, holder *harness.Node) {
			s.overload(holder, s.handshakeStorm(busyRSAPort), 20*time.Second)
		}},
		{name: "descriptors are exhausted", webSockets: 700, files: 2048, inject: func(s *busySite, _ *harness.Node) {
			s.run(s.requests(600, "/hang"), 12*time.Second)
		}},
	}
}

// faultAftermath is how long the connections are used after a fault. It covers a node that resets them late.
const faultAftermath = 16 * time.Second

// countCuts returns how many WebSockets the fault costs a site.
func (f passingFault) countCuts(t *testing.T, start func(*busySite) (holder *harness.Node)) int {
	s := newBusySite(t, f.files, "")
	holder := start(s)
	s.Await("the site", func() error {
		_, err := s.server()
		return err
	})
	bystanders := s.startLongClients(f.webSockets, s.openWebSocket)
	f.inject(s, holder)
	sleepCtx(t.Context(), faultAftermath)
	failed := bystanders.end()
	if len(failed) > 0 {
		t.Logf("the first failure: %v", failed[0].err)
	}
	if len(failed) > 0 && len(s.pids) == 0 {
		s.DumpLogs()
	}
	return len(failed)
}

func (s *busySite) startWeir() (holder *harness.Node) {
	s.start()
	s.AwaitHealthy()
	return s.awaitHolder()
}

const (
	busyNginxConf = `daemon off; user root; worker_processes 1; pid nginx.pid; %s events { worker_connections 19000; }
		http { access_log off; %s }`
	busyKeepalivedConf = `vrrp_instance site {
	state BACKUP
	interface eth0
	virtual_router_id 51
	priority %d
	advert_int 1
	virtual_ipaddress {
		%s/24
	}
}
`
)

// startKeepalived starts keepalived and nginx on each node. The first node has the highest priority.
func (s *busySite) startKeepalived() (holder *harness.Node) {
	for i, n := range s.Nodes {
		harness.WriteTree(s.T, n.Path(""), map[string]string{
			"nginx.conf":      fmt.Sprintf(busyNginxConf, n.MainConf, n.HTTP),
			"keepalived.conf": fmt.Sprintf(busyKeepalivedConf, 150-25*i, s.addr),
		})
		s.startProgram(n, "nginx", "-p", n.Path(""), "-c", n.Path("nginx.conf"), "-e", n.Path("error.log"))
		s.startProgram(n, "keepalived", keepalivedArgs(n)...)
	}
	holder = s.Nodes[0]
	s.Await("the address on the first node", func() error {
		for _, n := range s.Nodes {
			if has := hasAddress(n.Host, s.addr.String()); has != (n == holder) {
				return fmt.Errorf("%s has it: %t", n.Name, has)
			}
		}
		return nil
	})
	return holder
}

func (s *busySite) startProgram(n *harness.Node, name string, args ...string) {
	p, err := process.Start(process.Options{
		Name:    name,
		Program: program.Require(s.T, name),
		Args:    args,
		LogFile: n.Path(name + ".log"),
		Command: n.Host.Command,
	})
	if err != nil {
		s.T.Fatal(err)
	}
	s.pids[n] = append(s.pids[n], p.PID())
	s.T.Cleanup(func() { p.Stop(syscall.SIGTERM, harness.Timeout) })
}

// TestMeasureCutConnectionsBesideKeepalived fails for each fault in which weir cuts more connections than keepalived with nginx.
func TestMeasureCutConnectionsBesideKeepalived(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	program.Require(t, "keepalived")
	program.Require(t, "nginx")
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "FAULT\tWEBSOCKETS\tCUT BY WEIR\tCUT BY KEEPALIVED AND NGINX")
	for _, f := range passingFaults() {
		t.Run(f.name, func(t *testing.T) {
			var ours, theirs int
			isMeasured := t.Run("keepalived", func(t *testing.T) { theirs = f.countCuts(t, (*busySite).startKeepalived) })
			isMeasured = t.Run("weir", func(t *testing.T) { ours = f.countCuts(t, (*busySite).startWeir) }) && isMeasured
			if !isMeasured {
				return
			}
			fmt.Fprintf(table, "%s\t%d\t%d\t%d\n", f.name, f.webSockets, ours, theirs)
			if ours > theirs {
				t.Errorf("weir has cut %d connections, and keepalived with nginx %d", ours, theirs)
			}
		})
	}
}
