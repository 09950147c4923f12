package audit

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

func countLines(path string) int {
	text, _ := os.ReadFile(path)
	return strings.Count(string(text), "\n")
}

func TestOnlyTheHandlingNodeWritesAnEntryOnceItHasAnOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 2, false)
		paths := []string{filepath.Join(t.TempDir(), "audit.log"), filepath.Join(t.TempDir(), "audit.log")}
		for i, n := range c.nodes {
			n.setOutputs([]config.AuditLog{{Path: paths[i]}})
		}
		apply := action("config.apply", "")
		apply.RequestID = admin.NewRequestID()
		apply.InProgress = true
		c.nodes[0].Record(apply)
		c.results.Store(apply.RequestID, admin.ActionResult{Target: "version 2"})
		for _, i := range []int{1, 0, 1, 0} {
			c.nodes[i].check("ci config.apply version 2 succeeded")
		}
		synctest.Wait()
		if countLines(paths[0]) != 1 || countLines(paths[1]) != 0 {
			t.Errorf("the nodes wrote %d and %d lines", countLines(paths[0]), countLines(paths[1]))
		}

		if err := os.Rename(paths[0], paths[0]+".1"); err != nil {
			t.Fatal(err)
		}
		c.nodes[0].ReopenLogs()
		c.nodes[0].Record(action("process.reopen", "n1"))
		if countLines(paths[0]) != 1 {
			t.Error("the file was not reopened")
		}
	})
}

func TestHungOutputIsAProblemAndBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t, 1, false).nodes[0]
		repaired := make(chan struct{})
		n.opts.OpenLog = func(path string) (*os.File, error) {
			<-repaired
			return errorlog.OpenAppend(path)
		}
		path := filepath.Join(t.TempDir(), "audit.log")
		n.setOutputs([]config.AuditLog{{Path: path}})
		await(t, "the problem", func() bool { return len(n.Problems()) == 1 })
		start := time.Now()
		n.ReopenLogs()
		n.Record(action("process.reopen", "n1"))
		if time.Since(start) > 0 {
			t.Errorf("waited %v", time.Since(start))
		}
		close(repaired)
		synctest.Wait()
		if countLines(path) != 1 || len(n.Problems()) != 0 {
			t.Errorf("%d lines after the repair; problems: %v", countLines(path), n.Problems())
		}
	})
}

func TestSyslogOutput(t *testing.T) {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	n := newTestCluster(t, 1, false).nodes[0]
	n.setOutputs([]config.AuditLog{{Syslog: &config.Syslog{Server: server.LocalAddr().String(), Facility: "auth", Tag: "weir"}}})
	n.Record(action("token.create", "deploy"))
	_ = server.SetReadDeadline(time.Now().Add(time.Minute))
	packet := make([]byte, 4096)
	size, _, err := server.ReadFrom(packet)
	if text := string(packet[:size]); err != nil || !strings.HasPrefix(text, "<38>") || !strings.Contains(text, `weir: {"time":`) {
		t.Errorf("got %q, %v", text, err)
	}
}
