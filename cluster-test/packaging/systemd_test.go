package packaging

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// service is the packaged unit under a real systemd, on a machine in namespaces.
type service struct {
	*network.Machine
	t *testing.T
}

// configure writes a configuration that responds with word. Port 81 proxies TCP to port 83.
func (s service) configure(main, word string) {
	s.t.Helper()
	s.Run(fmt.Sprintf(`echo '%s events {} http { server { listen 80; return 200 %s; } }
		stream { server { listen 81; proxy_pass 127.0.0.1:83; } }' >/etc/weir/weir.conf`, main, word))
}

func (s service) property(name string) string {
	s.t.Helper()
	return s.Run("systemctl show --value -p " + name + " weir")
}

// expect checks that the service is active, that its main process is the one in the pid file, and that it responds with word.
func (s service) expect(when, word string) {
	s.t.Helper()
	got := s.Run(`echo $(systemctl is-active weir) $(cat /run/weir.pid) $(curl -sS http://127.0.0.1/ 2>&1)`)
	if want := "active " + s.property("MainPID") + " " + word; got != want {
		s.t.Fatalf("%s: %q, want %q\n%s", when, got, want, s.Run("journalctl -u weir --no-pager; tail /var/log/weir/error.log"))
	}
}

// openSession opens a TCP session that stays idle.
func (s service) openSession(backend net.Listener) {
	s.t.Helper()
	client, err := s.Dial(s.t.Context(), "tcp", "127.0.0.1:81")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { client.Close() })
	fmt.Fprintln(client, "hello")
	server, err := backend.Accept()
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { server.Close() })
	if _, err := bufio.NewReader(server).ReadString('\n'); err != nil {
		s.t.Fatal(err)
	}
}

// TestSystemdUnit starts, reloads, restarts, upgrades and crashes the service while an idle session is open.
func TestSystemdUnit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	program.Require(t, "curl")
	binary := testbuild.OptimizedWeir(t)
	s := service{network.New(t, "10.88.7.0/24").Machine("shop", "10.88.7.1", filepath.Dir(binary)), t}
	unit, err := os.ReadFile(filepath.Join(harness.RepoRoot, "cmd/package/linux/weir.service"))
	if err == nil {
		err = os.WriteFile(s.Path("/etc/systemd/system/weir.service"), unit, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	backend, err := s.Listen("tcp", "127.0.0.1:83")
	if err != nil {
		t.Fatal(err)
	}
	defer backend.Close()
	s.Run("install -m 755 /weir/" + filepath.Base(binary) + " /usr/sbin/weir && mkdir -p /etc/weir /var/log/weir && systemctl daemon-reload")

	for _, main := range []string{"user www-data;", ""} {
		s.configure(main, "one")
		s.Run("systemctl start weir")
		s.expect("after the start", "one")
		s.configure(main, "two")
		s.Run("systemctl reload weir")
		s.expect("after a reload", "two")

		for range 2 {
			s.openSession(backend) // keeps the old process, and its privileged process, alive
			s.Run("for i in $(seq 20); do weir upgrade --watch 10ms && exit; sleep 0.1; done; false")
			s.expect("after an upgrade", "two")
		}
		crashed := s.property("MainPID")
		s.Run("kill -KILL " + crashed)
		// Check the PID first: the unit stays active until systemd notices the crash, and then MainPID is 0.
		s.Run(`timeout 30 sh -c 'until systemctl show --value -p MainPID weir | grep -qvx -e 0 -e ` + crashed +
			` && systemctl -q is-active weir; do sleep 0.1; done'`)
		s.expect("after a crash", "two")
		if log := s.Run("journalctl --sync; journalctl -u weir --no-pager"); s.property("NRestarts") != "1" || strings.Contains(log, "not our child") {
			t.Errorf("%s restarts after one crash:\n%s", s.property("NRestarts"), log)
		}

		if main != "" {
			s.openSession(backend)
			s.Run("timeout 30 systemctl restart weir")
			s.expect("after a restart", "two")
		}
		s.Run("systemctl stop weir && test ! -e /run/weir.pid")
		if result := s.property("Result"); result != "success" {
			t.Errorf("the service stopped with the result %q", result)
		}
	}
	if log := s.Run("journalctl --sync; journalctl -u weir --no-pager"); strings.Contains(log, "timed out") {
		t.Errorf("systemd had to kill the service:\n%s", log)
	}
}

// TestHooksRunUnderSystemdUnit runs hooks in place of weir, whose restrictions they inherit.
func TestHooksRunUnderSystemdUnit(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.RequireRoot(t)
	node := program.Require(t, "node")
	m := network.New(t, "10.88.17.0/24").Machine("shop", "10.88.17.1", harness.RepoRoot)
	const gcloud = "/snap/google-cloud-cli/current/bin/gcloud"
	harness.WriteTree(t, m.Path("/"), map[string]string{
		gcloud:         "#!/bin/sh\necho $3 >>/run/calls\necho 203.0.113.10 weir\n",
		"/etc/hook.js": `require("fs").appendFileSync("/run/calls", "node\n")`,
		"/etc/systemd/system/weir.service.d/hooks.conf": "[Service]\nType=oneshot\nRestart=no\nExecStart=\n" +
			"ExecStart=" + node + " /etc/hook.js\n" +
			"ExecStart=/weir/examples/cloud/google-cloud.sh take 203.0.113.10 lo\n",
	})
	m.Run("rm -f /usr/bin/gcloud /usr/local/bin/gcloud /snap/bin/gcloud") // only from this machine's overlay
	m.Run("chmod +x " + gcloud + " && cp /weir/cmd/package/linux/weir.service /etc/systemd/system/ && systemctl daemon-reload")
	got := m.Run("systemctl start weir && cat /run/calls || journalctl -u weir --no-pager")
	if want := "node\nlist\ndescribe\nset-target"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
