package main

import (
	"fmt"
	"io"
	"strings"
)

// printInstructions prints the URLs and commands to try.
func (s *demo) printInstructions(w io.Writer, services []*service) {
	first := s.nodes[0]
	fmt.Fprintf(w, `
weir runs as a cluster of %d nodes in front of two servers

  open   http://localhost:%d/           the dashboard: whether all is well, and servers to drain, add and remove
         http://localhost:%d/           is sent on to HTTPS; your browser will warn of the self-made certificate
`, nodeCount, first.dashboardPort, first.httpPort)
	for _, n := range s.nodes {
		fmt.Fprintf(w, "         https://localhost:%d/webapp/   node %s: a page that tells which server made it, a login, a WebSocket\n", n.httpsPort, n.name)
	}
	fmt.Fprintf(w, `  or     curl -k https://localhost:%d/webapp/me

  sign in at one node, and you are signed in at all. Kill the node that answers you and go to another, or kill a server
  and see the other take over (what was killed is started again after %v):
`, first.httpsPort, s.restartAfter)
	for _, a := range services {
		fmt.Fprintf(w, "         kill -9 %d   # %s, %s\n", a.PID(), a, a.location)
	}
	fmt.Fprintf(w, `  each node has the dashboard of all, on port %[5]d and those behind it; on the command line, too, any node tells about all
  of them, and changes servers on all of them:
         %[1]s cluster members %[2]s
         %[1]s upstream list %[2]s
         %[1]s upstream drain nodejs 127.0.0.1:%[3]d %[2]s
  change the configuration of a node and reload:
         %[1]s -s reload %[2]s   # or: kill -HUP its process

  the access logs follow, with the name of the node that answered (errors are in %[4]s); Ctrl-C stops everything

`, shellQuote(s.weir), shellQuote(first.args()...), s.appPorts[0], first.logPath("error.log"), first.dashboardPort)
}

// shellQuote quotes and joins words for pasting into a shell.
func shellQuote(words ...string) string {
	var list []string
	for _, word := range words {
		if strings.ContainsAny(word, " ;'\"$&()*") {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		list = append(list, word)
	}
	return strings.Join(list, " ")
}
