package scenarios

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
)

// upgradeFailure is a signal that ends the new process of an upgrade, some time after that has written its pid file.
type upgradeFailure struct {
	signal syscall.Signal
	after  time.Duration
}

func upgradeFailures() []upgradeFailure {
	return []upgradeFailure{{syscall.SIGKILL, 1500 * time.Millisecond}, {syscall.SIGTERM, time.Second}, {syscall.SIGKILL, 0}}
}

// inject starts an upgrade and makes it fail.
func (u upgradeFailure) inject(t *testing.T, pidFile string) {
	t.Helper()
	oldPID := harness.ReadPIDFile(pidFile)
	if oldPID == 0 {
		t.Fatal("weir is not running")
	}
	syscall.Kill(oldPID, syscall.SIGUSR2)
	var newPID int
	err := harness.WaitFor(t.Context(), func() error {
		newPID = harness.ReadPIDFile(pidFile)
		if newPID == 0 || newPID == oldPID {
			return errors.New("no new process has started")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	sleepCtx(t.Context(), u.after)
	syscall.Kill(newPID, u.signal)
}

func TestFailedUpgradeMovesNoVirtualIP(t *testing.T) {
	program.SkipUnlessScenariosEnabled(t)
	t.Parallel()
	for name, main := range map[string]string{"root": "", "privileged process": "user nobody;"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startVIPCluster(t, 3, "10.77.0.200", main, "client_header_timeout 10m;")
			f.awaitCluster()
			// The next holder is not the first choice, so it would not get the address back.
			f.restart(f.checkOutage("stopped", maxFailoverOutage, sendSignal(syscall.SIGQUIT), true))
			n := f.holder()
			conn, err := f.client.Dial(t.Context(), "tcp", net.JoinHostPort(f.vip, "80"))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprint(conn, "GET / HTTP/1.0\r\n")
			for i, failure := range upgradeFailures() {
				failure.inject(t, filepath.Join(f.dir, n.Name+".pid"))
				f.checkStaysOn(fmt.Sprint(failure), n)
				f.awaitLog(n, fmt.Sprintf(`(?s)(upgrade failed.*){%d}`, i+1))
			}
			conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("an open connection has ended: %v", err)
			}
		})
	}
	t.Run("cloud", func(t *testing.T) {
		t.Parallel()
		c := startCloudCluster(t)
		holder := c.awaitHolder(c.Nodes[0])
		standbyCalls := func() int {
			return len(c.router.HookCalls(c.others(holder)[0])) + len(c.router.HookCalls(c.others(holder)[1]))
		}
		before := standbyCalls()
		for _, failure := range upgradeFailures() {
			failure.inject(t, holder.Path("weir.pid"))
			sleepCtx(t.Context(), maxCloudFailover)
			if c.awaitHolder(holder) != holder || standbyCalls() != before {
				t.Fatalf("%v: the address has moved", failure)
			}
		}
	})
}
