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
weir is running: %d nodes in front of 2 backends, with health checks, a canary release and background traffic.

  Dashboard    http://localhost:%d/
  Application  https://localhost:%d/webapp/  (the other nodes use ports up to %d)
               Its certificate is from weir's local CA: accept the browser's warning, or use curl --cacert %s

In another terminal, run:

  export PATH=%s:"$PATH" WEIR_CONF=%s
`, nodeCount, first.dashboardPort, first.httpsPort, last.httpsPort, shellQuote(s.rootPath()),
		shellQuote(filepath.Dir(s.weir)), shellQuote(first.confPath()))
	fmt.Fprintf(w, `
Then try these, and watch the dashboard or run "weir status" after each:

  weir status       # check the health of the cluster
  kill -9 %-9d # stop %s: its traffic fails over to the other backend
  kill -9 %-9d # stop %s: the other nodes keep serving

  weir release status                             # compare both sides; "weir release abort nodejs" ends the release
  weir keyval set blocked 127.0.0.1 1 --ttl 20s   # block yourself on all nodes
  weir config apply %s   # roll out your edits of this file

A stopped process restarts after %v. "weir help" lists all commands; errors are logged to
%s.
Your own requests are logged below. Ctrl-C stops everything.

`, backend.PID(), backend, node.PID(), node, shellQuote(s.sitePath()), s.restartAfter, first.logPath("error.log"))
}

// shellQuote quotes a word for pasting into a shell, if necessary.
func shellQuote(word string) string {
	if !strings.ContainsAny(word, " \t;'\"$&()*?<>|#\\`") {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
