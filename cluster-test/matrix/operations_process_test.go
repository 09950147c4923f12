package matrix

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/failover/steering"
	"github.com/weir-lb/weir/node/feature/lifecycle"
)

func processOperations() []*operation {
	return []*operation{
		{
			name:      "drain",
			covers:    []string{"POST /process/drain", "POST /process/handover", "POST /process/connections/limit"},
			prepare:   prepareDrain,
			local:     true,
			permanent: true,
		},
		{name: "undrain", covers: []string{"POST /process/undrain"}, prepare: prepareUndrain, local: true, likeRestart: true},
		{name: "reload", covers: []string{"POST /process/reload", "virtual IP port check"}, prepare: prepareReload, local: true},
		{
			name:           "notify-test",
			covers:         []string{"POST /notify/test", "notifications"},
			prepare:        prepareNotifyTest,
			local:          true,
			needsProcesses: true,
		},
		{name: "local-check", covers: []string{"local check"}, prepare: prepareLocalCheck, local: true, needsProcesses: true},
		{name: "reopen", covers: []string{"POST /process/reopen"}, prepare: prepareReopen, local: true, likeRestart: true, permanent: true},
		{
			name:           "upgrade",
			covers:         []string{"POST /nodes/{node}/upgrade"},
			prepare:        prepareRollingUpgrade,
			needsAllNodes:  true,
			needsProcesses: true,
		},
		{name: "upgrade-node", covers: []string{"POST /process/upgrade"}, prepare: prepareNodeUpgrade, local: true, needsProcesses: true},
		{
			name:           "stop-old-process",
			covers:         []string{"POST /process/stop-old"},
			prepare:        prepareStopOfOldProcess,
			local:          true,
			needsProcesses: true,
		},
	}
}

func drainState(n *node) string {
	members, err := n.members()
	switch {
	case err != nil:
		return err.Error()
	case !members[n.Name].Draining:
		return "in service"
	case n.isReady():
		return "draining and ready"
	}
	return "draining"
}

func prepareDrain(*cluster, *node) change {
	drain := func(via *node) result {
		r := via.weir("node", "drain", "--timeout", "30s")
		if r.exitCode != 0 {
			return r
		}
		// The command sets this limit only on a node with a virtual IP.
		ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
		defer cancel()
		if _, err := steering.KeepLimitEndpoint.Send(ctx, via.control(), nil, steering.KeepLimit{Seconds: 30}); err != nil {
			r.exitCode = 1
			r.output = err.Error()
		}
		return r
	}
	return change{
		run:      drain,
		observe:  drainState,
		before:   "in service",
		after:    "draining",
		problems: []string{"node_draining"},
	}
}

func prepareUndrain(c *cluster, via *node) change {
	c.mustRun(via, "node", "drain", "--timeout", "30s")
	return change{run: command("node", "up"), observe: drainState, before: "draining", after: "in service", problems: []string{"node_draining"}}
}

// fileState returns the observe function for whether a node has written to a file.
func fileState(name string) func(*node) string {
	return func(n *node) string {
		if info, err := os.Stat(n.Path(name)); err != nil || info.Size() == 0 {
			return "not written"
		}
		return "written"
	}
}

// prepareReload adds an error log to the node's own file.
func prepareReload(c *cluster, _ *node) change {
	log := c.unique("log")
	reload := func(via *node) result { return via.editAndRun("error_log "+log+" notice;\n", "-s", "reload") }
	return change{run: reload, observe: fileState(log), before: "not written", after: "written"}
}

// prepareNotifyTest adds a notification program that saves its input to the node's own file.
func prepareNotifyTest(c *cluster, _ *node) change {
	file := c.unique("notification")
	test := func(via *node) result {
		if text, _ := os.ReadFile(via.Path("weir.conf")); !strings.Contains(string(text), file) { // an earlier attempt may have added it
			if r := via.editAndRun("notify /usr/bin/tee "+via.Path(file)+";\n", "-s", "reload"); r.exitCode != 0 {
				return r
			}
		}
		return via.weir("notify", "test")
	}
	return change{run: test, observe: fileState(file), before: "not written", after: "written"}
}

// prepareLocalCheck adds a check that writes a file to the node's own file.
func prepareLocalCheck(c *cluster, _ *node) change {
	file := c.unique("checked")
	add := func(via *node) result {
		line := `local_check /bin/sh -c "echo >>` + via.Path(file) + `";` + "\n"
		if text, _ := os.ReadFile(via.Path("weir.conf")); strings.Contains(string(text), line) { // an earlier attempt has added it
			line = ""
		}
		return via.editAndRun(line, "-s", "reload")
	}
	return change{run: add, observe: fileState(file), before: "not written", after: "written"}
}

// prepareReopen rotates the error log.
func prepareReopen(*cluster, *node) change {
	reopen := func(via *node) result {
		_ = os.Rename(via.Path("error.log"), via.Path("error.log.1")) // an earlier attempt may have done it
		return via.weir("-s", "reopen")
	}
	observe := func(n *node) string {
		_, rotated := os.Stat(n.Path("error.log.1"))
		if _, created := os.Stat(n.Path("error.log")); rotated != nil || created != nil {
			return "the first file"
		}
		return "a new file"
	}
	return change{run: reopen, observe: observe, before: "the first file", after: "a new file"}
}

// upgradeChange returns the change of a command that takes a new binary.
func upgradeChange(c *cluster, args ...string) change {
	binary := filepath.Join(c.machines.dir(), c.unique("binary"))
	c.must(os.Link(c.processes().Binary, binary))
	observe := func(n *node) string {
		running, err := n.process().executable()
		switch {
		case err != nil:
			return err.Error()
		case running == binary:
			return "the new binary"
		}
		return "the previous binary"
	}
	return change{run: command(append(args, "--binary", binary)...), observe: observe, before: "the previous binary", after: "the new binary"}
}

func prepareRollingUpgrade(c *cluster, _ *node) change {
	return upgradeChange(c, "cluster", "upgrade", "--watch", "1s")
}

func prepareNodeUpgrade(c *cluster, _ *node) change {
	return upgradeChange(c, "upgrade", "--watch", "1s")
}

// prepareStopOfOldProcess ends the watch of an upgrade early, as "weir -s quit" does before it stops the new process.
func prepareStopOfOldProcess(c *cluster, _ *node) change {
	upgrade := upgradeChange(c, "upgrade", "--watch", "1h")
	start := upgrade.run
	upgrade.run = func(via *node) result {
		ctx, cancel := context.WithCancel(c.t.Context())
		defer cancel()
		go stopOldProcess(ctx, via)
		return start(via)
	}
	return upgrade
}

// stopOldProcess sends the request until ctx is done. Only the new process of an upgrade acts on it.
func stopOldProcess(ctx context.Context, n *node) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for old := n.process().CurrentPID(); ctx.Err() == nil; <-tick.C {
		if pid := n.process().CurrentPID(); pid != old && pid != 0 {
			_, _ = lifecycle.StopOldProcessEndpoint.Send(ctx, n.control(), nil, lifecycle.StopOldProcessRequest{}) // the upgrade has the result
		}
	}
}
