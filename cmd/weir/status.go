package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// errUnhealthy means that `weir status` has found and printed problems.
var errUnhealthy = errors.New("not all is well")

// statusProblem is a problem that `weir status` reports.
type statusProblem struct {
	Of    string    `json:"of"` // node, cluster, upstream, certificate
	Text  string    `json:"text"`
	Since time.Time `json:"since,omitzero"`
}

// statusReport is the output of `weir status`.
type statusReport struct {
	control.Status
	Well      bool               `json:"well"`
	Troubles  []statusProblem    `json:"troubles"`
	Overrides []control.Override `json:"overrides,omitempty"`
	members   []control.Member   // nil without a cluster
	upstreams []control.Upstream
}

// fetchReport queries the running weir and builds a status report.
func fetchReport(ctx context.Context, c *control.Client) (r statusReport, err error) {
	if r.Status, err = c.Status(ctx); err != nil {
		return r, err
	}
	if r.Cluster != nil {
		if r.members, err = c.Members(ctx); err != nil {
			return r, err
		}
	}
	if r.upstreams, err = c.Upstreams(ctx); err != nil {
		return r, err
	}
	r.findProblems(time.Now())
	return r, nil
}

func showStatus(ctx context.Context, e *nodeCommand) error {
	r, err := fetchReport(ctx, e.client)
	if err != nil {
		return err
	}
	if r.Overrides, err = fetchOverrides(ctx, e.client, ""); err != nil {
		return err
	}
	err = e.print(r, func(w io.Writer) {
		r.write(w)
		writeOverrides(w, control.DescribeOverrides(r.Overrides))
	})
	if err == nil && !r.Well {
		return errUnhealthy
	}
	return err
}

// findProblems fills in Troubles and Well.
func (r *statusReport) findProblems(now time.Time) {
	r.Troubles = []statusProblem{}
	if r.Closed != "" {
		r.addProblem("node", time.Time{}, "it takes no clients: %s", r.Closed)
	}
	if r.Draining {
		r.addProblem("node", time.Time{}, "it drains, and sends its clients elsewhere; weir node up takes it back")
	}
	if r.Stopped != "" {
		r.addProblem("node", time.Time{}, "it takes no part in Raft: %s", r.Stopped)
	}
	r.checkCluster()
	for _, text := range r.DNS {
		r.addProblem("upstream", time.Time{}, "%s", text)
	}
	for i := range r.upstreams {
		r.checkUpstream(&r.upstreams[i])
	}
	for i := range r.Certificates {
		r.checkCertificate(&r.Certificates[i], now)
	}
	r.Well = len(r.Troubles) == 0
}

func (r *statusReport) addProblem(of string, since time.Time, format string, args ...any) {
	r.Troubles = append(r.Troubles, statusProblem{of, fmt.Sprintf(format, args...), since})
}

func (r *statusReport) checkCluster() {
	c := r.Cluster
	if c == nil {
		return
	}
	if c.Awaits != "" {
		r.addProblem("cluster", time.Time{}, "it is not formed yet: waiting for %s", c.Awaits)
	} else if !c.Quorum && r.Stopped == "" {
		r.addProblem("cluster", time.Time{}, "no quorum: requests are served, changes are refused")
	}
	for _, m := range r.members {
		if !m.Alive {
			r.addProblem("cluster", m.Since, "node %s is not heard of", m.NodeName)
		}
	}
	for _, a := range c.Addresses {
		if len(a.Nodes) == 0 {
			r.addProblem("cluster", time.Time{}, "virtual address %s is on no node: the error log of each says why", a.Address)
		}
		if a.Problem != "" {
			r.addProblem("node", time.Time{}, "it cannot hold virtual address %s: %s", a.Address, a.Problem)
		}
	}
	for _, text := range c.Straying {
		r.addProblem("cluster", time.Time{}, "out of step: node %s", text)
	}
	for _, text := range c.Differing {
		r.addProblem("cluster", time.Time{}, "another configuration: node %s", text)
	}
	for _, n := range c.Older {
		r.addProblem("cluster", time.Time{}, "node %s runs an older version: newer kinds of changes are refused", n)
	}
}

func (r *statusReport) checkUpstream(u *control.Upstream) {
	usable := false
	for _, s := range u.Servers {
		if len(s.Peers) == 0 {
			r.addProblem("upstream", time.Time{}, "%s: %s has no address yet", u.Name, s.Server)
		}
		for _, p := range s.Peers {
			usable = usable || p.State == "up"
			if p.State == "unavail" || p.State == "unhealthy" {
				r.addProblem("upstream", p.Since, "%s: %s is %s%s", u.Name, p.Addr, p.State, withPrefix(": ", p.Why))
			}
		}
	}
	if !usable && len(u.Servers) > 0 {
		r.addProblem("upstream", time.Time{}, "%s: no server is up", u.Name)
	}
}

// withPrefix returns prefix+text, or "" if text is empty.
func withPrefix(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// checkCertificate reports a certificate that expires within two weeks, or within a fifth of its lifetime if that is
// shorter. Automatic renewal should have replaced it by then.
func (r *statusReport) checkCertificate(c *control.CertificateStatus, now time.Time) {
	soon := min(14*24*time.Hour, c.Until.Sub(c.From)/5)
	name := fmt.Sprintf("%s (%s)", c.File, strings.Join(c.Names[:min(3, len(c.Names))], ", "))
	switch left := c.Until.Sub(now); {
	case left <= 0:
		r.addProblem("certificate", c.Until, "%s has expired", name)
	case left < soon:
		r.addProblem("certificate", time.Time{}, "%s expires in %s, at %s", name, approxDuration(left), c.Until.Local().Format(time.DateTime))
	}
}

// approxDuration formats a duration in a single unit.
func approxDuration(d time.Duration) string {
	for _, unit := range []struct {
		name string
		size time.Duration
	}{{"days", 24 * time.Hour}, {"hours", time.Hour}, {"minutes", time.Minute}} {
		if n := d / unit.size; n > 1 {
			return fmt.Sprintf("%d %s", n, unit.name)
		}
	}
	return "a minute"
}

// maxProblemsListed limits the number of problems in the text output.
const maxProblemsListed = 25

func (r *statusReport) write(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n", printable(r.nodeLabel()), r.healthText())
	var t table
	for _, x := range r.Troubles[:min(maxProblemsListed, len(r.Troubles))] {
		since := "-"
		if !x.Since.IsZero() {
			since = x.Since.Local().Format(time.DateTime)
		}
		if t.rows == nil {
			t.row("SINCE", "OF", "WHAT")
		}
		t.row(since, x.Of, x.Text)
	}
	t.write(w)
	if more := len(r.Troubles) - maxProblemsListed; more > 0 {
		fmt.Fprintf(w, "and %d more: --json has all\n", more)
	}
	for _, a := range cmp.Or(r.Cluster, &control.ClusterStatus{}).Addresses {
		if a.Warning != "" {
			fmt.Fprintln(w, printable("warning: virtual address "+a.Address+": "+a.Warning))
		}
	}
	fmt.Fprintln(w, printable(r.summary()))
}

// nodeLabel describes the reporting node.
func (r *statusReport) nodeLabel() string {
	node := control.NodeName{ID: r.ID, Name: r.Node}.String()
	if r.Cluster == nil {
		return "weir " + r.Version + ", alone"
	}
	return fmt.Sprintf("weir %s, %s of %s, %s", r.Version, node, r.Cluster.Name, r.Cluster.Part)
}

func (r *statusReport) healthText() string {
	switch len(r.Troubles) {
	case 0:
		return "all is well"
	case 1:
		return "one thing is not well"
	}
	return fmt.Sprintf("%d things are not well", len(r.Troubles))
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
	peers, up := 0, 0
	for _, u := range r.upstreams {
		for _, s := range u.Servers {
			for _, p := range s.Peers {
				if peers++; p.State == "up" {
					up++
				}
			}
		}
	}
	parts = append(parts, fmt.Sprintf("upstreams: %d, addresses up: %d of %d", len(r.upstreams), up, peers))
	if len(r.Certificates) > 0 {
		next := slices.MinFunc(r.Certificates, func(a, b control.CertificateStatus) int { return a.Until.Compare(b.Until) })
		parts = append(parts, fmt.Sprintf("certificates: %d, the first expires %s", len(r.Certificates), next.Until.Local().Format(time.DateOnly)))
	}
	return strings.Join(parts, "; ")
}
