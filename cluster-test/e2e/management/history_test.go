package management

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/history"
	"github.com/weir-lb/weir/node/monitor"
)

// historySite is a cluster whose location /fail responds with 503.
type historySite struct {
	*harness.Cluster
	errors uint64 // sent so far
}

func newHistorySite(t *testing.T, nodes int) *historySite {
	s := &historySite{Cluster: harness.NewCluster(t, nodes)}
	for _, n := range s.Nodes {
		n.HTTP = fmt.Sprintf(`server { listen %s; location /fail { return 503; } location /api { api; } location /dashboard { dashboard; } }`, n.Addr)
		n.WriteConf()
	}
	return s
}

func statisticsFile(n *harness.Node) string { return n.Path("data/" + history.FileName) }

func (s *historySite) must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// fail causes 20 errors on a node.
func (s *historySite) fail(n *harness.Node) {
	s.T.Helper()
	for range 20 {
		_, err := n.Fetch("", "/fail")
		s.must(err)
		s.errors++
	}
}

// awaitHistory waits until n reports each error once in every time range, and reload events the given number of times.
func (s *historySite) awaitHistory(n *harness.Node, reloads int) (recent monitor.TimeSeries) {
	s.T.Helper()
	s.Await(fmt.Sprint(s.errors, " errors and ", reloads, " reloads in the history on ", n.Name), func() error {
		for _, length := range []string{"24h", "6h", "1h", "5m"} {
			recent = monitor.TimeSeries{}
			body, err := n.Fetch("", "/api/weir/2/history?columns=errors&range="+length)
			err = errors.Join(err, json.Unmarshal([]byte(body), &recent))
			if err != nil || len(recent.Series) != 1 || recent.Series[0].Total.Errors != s.errors {
				return errors.Join(err, fmt.Errorf("range %s: %.600s", length, body))
			}
		}
		body, err := n.Fetch("", "/api/weir/2/history/events")
		if strings.Count(body, "configuration reload") != reloads {
			return errors.Join(err, errors.New(body))
		}
		return nil
	})
	return recent
}

// awaitSaved waits until the file of holder has all errors. It reads a copy of the file.
func (s *historySite) awaitSaved(holder *harness.Node) {
	s.T.Helper()
	dir := s.T.TempDir()
	s.Await("all errors in the file of "+holder.Name, func() error {
		file := history.File{Dir: dir, Archive: &history.Archive{}}
		text, err := os.ReadFile(statisticsFile(holder))
		err = errors.Join(err, os.WriteFile(file.Path(), text, 0o600), file.Load())
		var saved uint64
		w := history.NewWindow(time.Now().Add(time.Second), time.Hour)
		for _, node := range file.Archive.Totals(history.Query{Window: w}) {
			for _, series := range node.Series {
				for _, counts := range series.CountsByStep(w) {
					saved += counts.Errors()
				}
			}
		}
		if saved != s.errors {
			return errors.Join(err, fmt.Errorf("it has %d of %d", saved, s.errors))
		}
		return nil
	})
}

func TestDashboardDrawsGapsOfLostNode(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	s := newHistorySite(t, 3)
	s.Start()
	s.fail(s.Nodes[0])
	s.awaitSaved(s.Nodes[1])
	s.Nodes[0].Kill()
	w := open("http://"+s.Nodes[1].Addr+"/dashboard", 1280, 860)
	w.awaitText(".note", "Shaded periods lack the traffic of n1")
	w.awaitText(".note", "Incomplete: part of the traffic of n1")
	w.awaitText(".tiles .bad", "%")
	w.awaitTexts(".chart:first-child dd", "–")
	w.awaitTrue("document.querySelector('.chart .gaps').getBBox().width > 0")
	w.checkPage("gaps")
}

// The node quits right after its requests, so they are saved only by the shutdown.
func TestStandaloneHistorySurvivesRestart(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newHistorySite(t, 1)
	n := s.Nodes[0]
	conf := program.KeepRoot() + fmt.Sprintf("error_log error.log notice; pid weir.pid; data data; events {} http { access_log off; %s }", n.HTTP)
	s.must(os.WriteFile(n.Path("weir.conf"), []byte(conf), 0o600))
	n.Start()
	s.fail(n)
	s.awaitSaved(n)
	for reloads := 1; reloads <= 2; reloads++ {
		n.CLI("-s", "reload")
		s.fail(n)
		n.Quit()
		n.Start()
		s.fail(n)
		s.awaitHistory(n, reloads)
	}
	n.Upgrade()
	s.fail(n)
	s.awaitSaved(n)
	n.Kill()
	n.Start()
	s.awaitHistory(n, 2)
}

// Opening a FIFO blocks, as any access to a hung disk does.
func TestHistoryWithUnusableFiles(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newHistorySite(t, 3)
	hung := s.Nodes[0]
	newer := s.Nodes[1]
	three := s.Nodes[2]
	const newerFile = "weir statistics 2\nanything\n"
	s.must(errors.Join(os.Mkdir(hung.Path("data"), 0o700), syscall.Mkfifo(statisticsFile(hung), 0o600)))
	s.must(errors.Join(os.Mkdir(newer.Path("data"), 0o700), os.WriteFile(statisticsFile(newer), []byte(newerFile), 0o600)))
	s.Start()
	s.fail(hung)
	s.fail(newer)
	s.awaitSaved(three)
	s.awaitHistory(hung, 0)
	s.Await("a notice about the newer file", func() error {
		text, _ := three.Status()
		return harness.ContainsAll(text, "node n2 cannot save its statistics and events", "written by a newer version")
	})
	hung.Quit()
	newer.Quit()
	s.awaitHistory(three, 0)
	if text, err := os.ReadFile(statisticsFile(newer)); string(text) != newerFile {
		t.Errorf("the newer file now has %q, %v", text, err)
	}
}

// A process of the last release takes over the history of its predecessor, of which the other nodes have copies.
func TestHistoryCountsOnceAcrossDowngradeAndRollback(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	s := newHistorySite(t, 2)
	s.Start()
	one, two := s.Nodes[0], s.Nodes[1]
	one.CLI("-s", "reload")
	for _, binary := range []string{testbuild.LastReleaseWeir(t), s.Binary} {
		s.fail(one)
		s.awaitHistory(two, 1)
		one.CLI("upgrade", "--binary", binary, "--watch", "300ms")
		one.AdoptNewProcess()
	}
	s.awaitSaved(two)

	oldPID := one.PID()
	rolledBack := make(chan error, 1)
	go func() { rolledBack <- one.CheckOutput("during the watch period", "upgrade", "--watch", "10m") }()
	var newPID int
	s.Await("the new process", func() error {
		newPID = one.CurrentPID()
		if newPID == 0 || newPID == oldPID {
			return errors.New("the pid file is unchanged")
		}
		return nil
	})
	s.fail(one)
	s.awaitHistory(two, 1)
	s.must(syscall.Kill(newPID, syscall.SIGQUIT))
	s.must(<-rolledBack)
	s.fail(one)
	s.awaitSaved(two)
	one.Kill()
	s.awaitHistory(two, 1)
}
