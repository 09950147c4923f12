package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
)

// printInstructions prints the URLs and commands to try.
func (s *demo) printInstructions(w io.Writer, services []*service) {
	first := s.nodes[0]
	last := s.nodes[nodeCount-1]
	backend := services[0]
	node := services[len(services)-1]
	fmt.Fprintf(w, `
weir is running: %d nodes in front of 2 backends from DNS, with health checks, a canary release and simulated users.

  Dashboard    http://localhost:%d/
  Application  https://localhost:%d/webapp/  (the other nodes use ports up to %d)
               Its certificate is from weir's local CA: accept the browser's warning, or use curl --cacert %s

In another terminal, run:

  %s
`, nodeCount, first.dashboardPort, first.httpsPort, last.httpsPort, shellQuote(s.rootPath()), s.exportCommand())
	fmt.Fprintf(w, `
Then try these, and watch the dashboard or run "weir status" after each:

  weir status       # check the health of the cluster
  kill -9 %-9d # stop %s: its traffic fails over to the other backend
  kill -9 %-9d # stop %s: the other nodes keep serving

  weir release status                             # compare both sides; "weir release abort nodejs" ends the release
  weir keyval set blocked 127.0.0.1 1 --ttl 20s   # block yourself on all nodes
  weir config apply %s   # roll out your edits of this file
`, backend.PID(), backend, node.PID(), node, shellQuote(s.sitePath()))
	fmt.Fprintf(w, `
Watch a rolling deployment, here and under Upstreams in the dashboard. It restarts each backend once its users
have left, so close the Application page, whose WebSocket counts as a user:

  %s
  restart-backend %d   # for comparison: a plain restart loses logins
`, rollCommand(), s.appPorts[0])
	fmt.Fprintf(w, `
A stopped process restarts after %v. "weir help" lists all commands; errors are logged to
%s.
Your own requests are logged below. Ctrl-C stops everything.

`, s.restartAfter, first.logPath("error.log"))
}

// exportCommand returns the shell command after which the printed commands work in any directory.
func (s *demo) exportCommand() string {
	return fmt.Sprintf(`export PATH=%s:%s:"$PATH" WEIR_CONF=%s`,
		shellQuote(filepath.Dir(s.weir)), shellQuote(s.dir), shellQuote(s.nodes[0].confPath()))
}

func rollCommand() string {
	return fmt.Sprintf("weir upstream roll nodejs --until-idle %v -- restart-backend {port}", rollIdleTime)
}

// shellQuote quotes a word for pasting into a shell, if necessary.
func shellQuote(word string) string {
	if !strings.ContainsAny(word, " \t;'\"$&()*?<>|#\\`") {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
