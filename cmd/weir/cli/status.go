package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/failover"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/feature/rolls"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// errUnhealthy means that `weir status` has found and printed problems.
var errUnhealthy = errors.New("weir status found problems")

// statusReport is the output of `weir status`, with what only its text form shows.
type statusReport struct {
	monitor.StatusReport
	members   []members.Member // nil without a cluster
	upstreams []servers.Upstream
}

// fetchStatusReport queries the running weir and builds a status report. The list of upstreams can have megabytes, so it is
// fetched only with withUpstreams.
func fetchStatusReport(ctx context.Context, c *control.Client, withUpstreams bool) (r statusReport, err error) {
	r.Status, err = monitor.StatusEndpoint.Call(ctx, c, nil)
	if err != nil {
		return r, err
	}
	if r.Cluster != nil {
		r.members, err = members.ListEndpoint.Call(ctx, c, nil)
		if err != nil {
			return r, err
		}
	}
	r.members = members.WithoutReplaced(r.members)
	if withUpstreams {
		r.upstreams, err = servers.ListEndpoint.Call(ctx, c, nil)
		if err != nil {
			return r, err
		}
	}
	h, err := monitor.HealthEndpoint.Call(ctx, c, nil)
	r.setHealth(h)
	return r, err
}

func (r *statusReport) setHealth(h monitor.Health) {
	r.Healthy = h.Healthy
	r.Severity = h.Severity
	r.Coverage = h.Coverage
	r.Problems = h.Problems
	r.Notices = h.Notices
}

func showStatus(ctx context.Context, e *commandInvocation) error {
	r, err := fetchStatusReport(ctx, e.client, false)
	if err != nil {
		return err
	}
	r.Overrides, err = fetchOverrides(ctx, e.client, "")
	if err != nil {
		return err
	}
	r.Rolls, err = rolls.ListEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	err = e.printResult(r.StatusReport, func(w io.Writer) {
		r.write(w)
		writeOverrides(w, servers.DescribeOverrides(r.Overrides))
	})
	if err == nil && !r.Healthy {
		return errUnhealthy
	}
	return err
}

// prefixIfNonEmpty returns prefix+text, or "" if text is empty.
func prefixIfNonEmpty(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// maxProblemsListed limits the number of problems in the text output.
const maxProblemsListed = 25

func (r *statusReport) write(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n", escapeUnprintable(r.nodeLabel()), healthText(r.Problems))
	if len(r.Problems) > 0 {
		r.writeProblems(w)
	}
	for _, m := range r.Missing {
		fmt.Fprintln(w, escapeUnprintable("incomplete: no report from node "+m.Node+" ("+m.Reason+")"))
	}
	for _, p := range r.Notices {
		if p.Kind != servers.KindRuntimeOverride { // runtime overrides of the configuration are printed in their own section
			fmt.Fprintln(w, escapeUnprintable("notice: "+p.Description()))
		}
		needsRemedy := slices.Contains([]string{servers.KindStickyMiss, servers.KindStickyNotReturned, servers.KindOutdatedAddress}, p.Kind)
		if needsRemedy || strings.Contains(p.Action, `"weir requests `) {
			fmt.Fprintln(w, " ", escapeUnprintable(p.Action))
		}
	}
	for _, line := range bgpLines(r.BGP) {
		fmt.Fprintln(w, escapeUnprintable("bgp: "+line))
	}
	fmt.Fprintln(w, escapeUnprintable(r.summary())+prefixIfNonEmpty("; the quorum ", toleranceText(r.Cluster)))
}

// bgpLines describes each of a node's BGP sessions. status may be nil.
func bgpLines(status *failover.BGPStatus) (lines []string) {
	if status == nil {
		return nil
	}
	for _, s := range status.Sessions {
		line := fmt.Sprintf("neighbor %s (AS %d) down", s.Neighbor, s.AS)
		if s.IsEstablished() {
			announced := cmp.Or(strings.Trim(fmt.Sprint(s.Announced), "[]"), "nothing")
			line = fmt.Sprintf("neighbor %s (AS %d) established, announcing %s", s.Neighbor, s.AS, announced)
		}
		line += prefixIfNonEmpty("; ", s.WithdrawnReason)
		if e := s.LastError; e != nil {
			line += fmt.Sprintf("; last error at %s: %s", e.Time.Local().Format(time.DateTime), e.Text)
		}
		lines = append(lines, line)
	}
	return lines
}

// writeProblems writes a table of the problems, and the suggested actions.
func (r *statusReport) writeProblems(w io.Writer) {
	var t textTable
	var actions []string
	t.addRow("SINCE", "COMPONENT", "PROBLEM", "SEVERITY")
	for _, p := range r.Problems[:min(maxProblemsListed, len(r.Problems))] {
		p.Text = p.Description()
		since := "-"
		if !p.Since.IsZero() {
			since = p.Since.Local().Format(time.DateTime)
		}
		if p.Component != "node" && len(p.Nodes) > 0 && len(p.Nodes) < len(r.Nodes) {
			p.Text += " (seen by " + strings.Join(p.Nodes, ", ") + ")"
		}
		t.addRow(since, p.Component, p.Text, string(p.Severity))
		if !slices.Contains(actions, p.Action) {
			actions = append(actions, p.Action)
		}
	}
	t.write(w)
	if more := len(r.Problems) - maxProblemsListed; more > 0 {
		fmt.Fprintf(w, "and %d more; use -o json to list all\n", more)
	}
	fmt.Fprintln(w, "suggested actions:")
	for _, action := range actions {
		fmt.Fprintln(w, " ", escapeUnprintable(action))
	}
}

// nodeLabel returns the text that identifies this node in the output of `weir status`.
func (r *statusReport) nodeLabel() string {
	node := admin.NodeName{ID: r.ID, Name: r.Node}.String()
	if r.Cluster == nil {
		return "weir " + r.Version + ", standalone"
	}
	return fmt.Sprintf("weir %s, node %s (%s) of cluster %s", r.Version, node, r.Cluster.Role, r.Cluster.Name)
}

func healthText(problems []admin.Problem) string {
	switch len(problems) {
	case 0:
		return "healthy"
	case 1:
		return "1 problem"
	}
	return fmt.Sprintf("%d problems", len(problems))
}

// summary returns a line with the numbers of nodes, upstreams and certificates.
func (r *statusReport) summary() string {
	var parts []string
	if r.Cluster != nil {
		leader := "no leader"
		if r.Cluster.Leader != nil {
			leader = "leader " + r.Cluster.Leader.String()
		}
		parts = append(parts, fmt.Sprintf("nodes: %d, %s", len(r.members), leader))
	}
	if r.Witness {
		parts = append(parts, "this node is a witness")
	} else if counts := r.Status.Upstreams; counts != nil {
		parts = append(parts, fmt.Sprintf("upstreams: %d, servers up: %d of %d", counts.Total, counts.ServersUp, counts.Servers))
	}
	if len(r.Certificates) > 0 {
		next := slices.MinFunc(r.Certificates, func(a, b certs.Info) int { return a.NotAfter.Compare(b.NotAfter) })
		parts = append(parts, fmt.Sprintf("certificates: %d, next expiry %s", len(r.Certificates), next.NotAfter.Local().Format(time.DateOnly)))
	}
	return strings.Join(parts, "; ")
}
