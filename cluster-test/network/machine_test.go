package network_test

import (
	"os"
	"testing"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestMachine checks that a machine has its own hostname, files and services, and keeps its files after a power-off.
func TestMachine(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	m := network.New(t, "10.77.0.0/24").Machine("one", "10.77.0.1", ".")
	const unit = "/etc/systemd/system/greeting.service"
	if err := os.WriteFile(m.Path(unit),
		[]byte("[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'hostname >/run/greeting'\n"+
			"[Install]\nWantedBy=multi-user.target\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	m.Run("test -e /weir/machine_test.go && systemctl enable --now greeting")
	for _, life := range []string{"first", "second"} {
		if got := m.Run("cat /run/greeting"); got != "one" {
			t.Errorf("%s life: %q", life, got)
		}
		m.PowerOff()
		m.PowerOn()
	}
	if _, err := os.Stat(unit); err == nil {
		t.Error("a file written in the machine is visible on the host")
	}
}
