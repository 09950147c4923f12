package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/release"
)

// CheckLogged returns an error unless one of the nodes has logged words.
func CheckLogged(words string, nodes ...*Node) error {
	for _, n := range nodes {
		if strings.Contains(n.Log(), words) {
			return nil
		}
	}
	return fmt.Errorf("no node has logged %q", words)
}

// AwaitOutput repeats a weir command, which may fail, until its output matches a regular expression.
func (n *Node) AwaitOutput(want string, args ...string) {
	n.Cluster.T.Helper()
	n.Cluster.Await("the output "+want, func() error { return n.CheckOutput(want, args...) })
}

// CheckNoFormatErrors fails the test if the node has logged that it cannot read a file or a message.
func (n *Node) CheckNoFormatErrors() {
	n.Cluster.T.Helper()
	for _, line := range regexp.MustCompile(".*(damaged|corrupt|unreadable|malformed|decode|panic).*").FindAllString(n.Log(), 3) {
		n.Cluster.T.Errorf("%s logged: %s", n.Name, line)
	}
}

// AwaitRelease waits until every running node has the newest release in a state and at a step.
func (c *Cluster) AwaitRelease(state release.State, step int) (s release.Status) {
	c.T.Helper()
	for _, n := range c.Running() {
		c.Await(fmt.Sprintf("the release to be %s at step %d on %s", state, step, n.Name), func() error {
			list, err := n.Client().CanaryReleases(c.T.Context())
			if err != nil || len(list) == 0 {
				return fmt.Errorf("%d releases, %v", len(list), err)
			}
			s = list[0]
			if s.State != state || s.Step != step {
				return fmt.Errorf("%s at step %d: %s; %s", s.State, s.Step, s.LastLogEntry().Text, s.Waiting)
			}
			return nil
		})
	}
	return s
}

// CheckOutput runs a weir command, which may fail, and returns an error unless its output matches a regular expression.
func (n *Node) CheckOutput(want string, args ...string) error {
	out, _ := exec.CommandContext(n.Cluster.T.Context(), n.Cluster.Binary, append(args, "-p", n.Path(""), "-c", "weir.conf")...).CombinedOutput()
	if !regexp.MustCompile(want).Match(out) {
		return fmt.Errorf("weir %s: got %s, want %s", args, out, want)
	}
	return nil
}

// Roll runs a cluster command that replaces each node's process, and returns its output.
func (n *Node) Roll(args ...string) (cliOutput string, err error) {
	c := n.Cluster
	c.T.Helper()
	args = append([]string{"cluster"}, append(args, "--watch", "500ms", "-p", n.Path(""), "-c", "weir.conf")...)
	out, err := exec.CommandContext(c.T.Context(), c.Binary, args...).CombinedOutput()
	for _, n := range c.Nodes {
		n.AdoptNewProcess()
	}
	return string(out), err
}

// Status runs "weir status" on the node.
func (n *Node) Status(args ...string) (text string, exitCode int) {
	cmd := exec.CommandContext(n.Cluster.T.Context(), n.Cluster.Binary, append([]string{"status", "-p", n.Path(""), "-c", "weir.conf"}, args...)...)
	out, _ := cmd.CombinedOutput() // the exit code is returned
	return string(out), cmd.ProcessState.ExitCode()
}

// Fetch returns the body of the node's response to a GET request for a virtual server.
func (n *Node) Fetch(host, path string) (string, error) {
	r, err := http.NewRequestWithContext(n.Cluster.T.Context(), http.MethodGet, "http://"+n.Addr+path, nil)
	if err != nil {
		return "", err
	}
	r.Host = host
	r.Close = true
	response, err := (&http.Client{Timeout: Timeout, Transport: n.Cluster.Transport()}).Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// QueryAPI decodes a response of weir's own API, which the node must serve at /api.
func (n *Node) QueryAPI(host, path string, into any) error {
	body, err := n.Fetch(host, "/api/weir/2/"+path)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(body), into)
}

// AwaitProblems waits until all running nodes report the same problems, with the given IDs, and returns them.
func (c *Cluster) AwaitProblems(before func(), ids ...string) (first []admin.Problem) {
	c.T.Helper()
	c.Await(fmt.Sprint("the problems ", ids), func() error {
		before()
		for i, n := range c.Running() {
			h, err := n.Client().Health(c.T.Context())
			if i == 0 {
				first = h.Problems
			}
			same := slices.EqualFunc(h.Problems, first, func(a, b admin.Problem) bool { return fmt.Sprint(a) == fmt.Sprint(b) })
			if err != nil || !same || !slices.EqualFunc(h.Problems, ids, func(p admin.Problem, id string) bool { return p.ID == id }) {
				return errors.Join(err, fmt.Errorf("%s reports %+v", n.Name, h.Problems))
			}
		}
		return nil
	})
	return first
}

// AwaitProblem waits until each of the nodes reports a problem with the given ID, whose cause contains a text.
func (c *Cluster) AwaitProblem(id, cause string, nodes ...*Node) {
	c.T.Helper()
	for _, n := range nodes {
		c.Await(n.Name+" to report "+id, func() error {
			h, err := n.Client().Health(c.T.Context())
			if !slices.ContainsFunc(h.Problems, func(p admin.Problem) bool { return p.ID == id && strings.Contains(p.Cause, cause) }) {
				return errors.Join(err, fmt.Errorf("got %+v", h.Problems))
			}
			return nil
		})
	}
}

// AwaitHealthy waits until no running node reports a problem.
func (c *Cluster) AwaitHealthy() {
	c.T.Helper()
	c.AwaitProblems(func() {})
}
