package matrix

import (
	"strings"
)

func prepareTraceStart(c *cluster, _ *node) change {
	path := c.unique("/traced") + "/"
	return change{run: command("trace", "start", "--path", path, "--for", "24h"), observe: observeTrace(path), before: "off", after: "on"}
}

func prepareTraceStop(c *cluster, via *node) change {
	path := c.unique("/traced") + "/"
	c.mustRun(via, "trace", "start", "--path", path, "--for", "24h")
	return change{run: command("trace", "stop"), observe: observeTrace(path), before: "on", after: "off"}
}

func observeTrace(path string) func(*node) string {
	return func(n *node) string {
		if n.isFrozen() {
			return errFrozen.Error()
		}
		switch r := n.runUnrecorded("trace", "status"); {
		case r.exitCode != 0:
			return r.output
		case strings.Contains(r.output, path):
			return "on"
		}
		return "off"
	}
}
