package traffic

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/measured"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/program"
)

// cpuTime returns the CPU time used by this process.
func cpuTime(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// TestMeasureHealthChecks checks that probing 1,000 servers every five seconds uses at most 6% of one CPU, even with a
// new connection per check and with the kernel's work for both ends included. Nothing else runs in this process
// meanwhile.
func TestMeasureHealthChecks(t *testing.T) {
	program.SkipUnlessMeasuring(t)
	const servers, limitPercent = 1000, 6
	_, port, err := net.SplitHostPort(harness.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	many, err := process.Start(process.Options{
		Name: "servers", Program: program.Require(t, "node"), Args: []string{filepath.Join("testdata", "many.js")},
		Env: []string{"PORT=" + port, fmt.Sprint("SERVERS=", servers)}, LogFile: filepath.Join(t.TempDir(), "output"),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { many.Stop(syscall.SIGKILL, harness.Timeout) })
	host := func(i int) string { return fmt.Sprintf("127.1.%d.%d:%s", i>>8, i&255, port) }
	if err := many.AwaitReady(t.Context(), 2*harness.Timeout, func() error { return harness.ProbeTCP(host(servers)) }); err != nil {
		t.Fatal(err)
	}
	var list strings.Builder
	for i := range servers {
		fmt.Fprintf(&list, "server %s;\n", host(i+1))
	}
	var w *harness.Weir
	cost := func(more string) float64 {
		conf := "upstream app { zone app 1m; " + list.String() +
			" } server { listen LISTEN; location / { proxy_pass http://app; health_check interval=5s mandatory " + more + "; } }"
		if w == nil {
			w = harness.StartWeir(t, conf)
		} else {
			w.Reload(conf)
		}
		w.AwaitBackends(servers, "well")
		<-time.After(5 * time.Second) // let the checks spread out
		begin := cpuTime(t)
		startedAt := time.Now()
		<-time.After(15 * time.Second)
		percent := 100 * float64(cpuTime(t)-begin) / float64(time.Since(startedAt))
		if strings.Contains(w.LogText(), "unhealthy") {
			t.Error("healthy servers were marked unhealthy")
		}
		return percent
	}
	alone := cost("")
	kept := cost("keepalive_time=10m")
	result := fmt.Sprintf("%.1f %% of one CPU with keepalive, %.1f %% with new connections", kept, alone)
	t.Log(result)
	if max(kept, alone) > limitPercent {
		t.Errorf("more than %d %%", limitPercent)
	}
	measured.Record(t, "CPU usage of health checks for 1,000 backends every 5 s", 1, result)
}
