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

// errTrouble says that not all is well. What is not has been told.
var errTrouble = errors.New("not all is well")

// trouble is something that is not well.
type trouble struct {
	Of    string    `json:"of"` // node, cluster, upstream, certificate
	Text  string    `json:"text"`
	Since time.Time `json:"since,omitzero"`
}

// report is what `weir status` tells.
type report struct {
	control.Status
	Well      bool               `json:"well"`
	Troubles  []trouble          `json:"troubles"`
	Overrides []control.Override `json:"overrides,omitempty"`
	members   []control.Member   // none without a cluster
	upstreams []control.Upstream // all
}

// ask has a running weir tell what a report is about.
func ask(ctx context.Context, c *control.Client) (r report, err error) {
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
	r.judge(time.Now())
	return r, nil
}

func showStatus(ctx context.Context, e *nodeCommand) error {
	r, err := ask(ctx, e.client)
	if err != nil {
		return err
	}
	if r.Overrides, err = fetchOverrides(ctx, e.client, ""); err != nil {
		return err
	}
	err = e.show(r, func(w io.Writer) {
		r.write(w)
		writeOverrides(w, control.DescribeOverrides(r.Overrides))
	})
	if err == nil && !r.Well {
		return errTrouble
	}
	return err
}

// judge finds what is not well.
func (r *report) judge(now time.Time) {
	r.Troubles = []trouble{}
	if r.Closed != "" {
		r.add("node", time.Time{}, "it takes no clients: %s", r.Closed)
	}
	if r.Draining {
		r.add("node", time.Time{}, "it drains, and sends its clients elsewhere; weir node up takes it back")
	}
	if r.Stopped != "" {
		r.add("node", time.Time{}, "it takes no part in Raft: %s", r.Stopped)
	}
	r.judgeCluster()
	for _, text := range r.DNS {
		r.add("upstream", time.Time{}, "%s", text)
	}
	for i := range r.upstreams {
		r.judgeUpstream(&r.upstreams[i])
	}
	for i := range r.Certificates {
		r.judgeCertificate(&r.Certificates[i], now)
	}
	r.Well = len(r.Troubles) == 0
}

func (r *report) add(of string, since time.Time, format string, args ...any) {
	r.Troubles = append(r.Troubles, trouble{of, fmt.Sprintf(format, args...), since})
}

func (r *report) judgeCluster() {
	c := r.Cluster
	if c == nil {
		return
	}
	if c.Awaits != "" {
		r.add("cluster", time.Time{}, "it is not formed yet: waiting for %s", c.Awaits)
	} else if !c.Quorum && r.Stopped == "" {
		r.add("cluster", time.Time{}, "no quorum: requests are served, changes are refused")
	}
	for _, m := range r.members {
		if !m.Alive {
			r.add("cluster", m.Since, "node %s is not heard of", m.NodeName)
		}
	}
	for _, a := range c.Addresses {
		if len(a.Nodes) == 0 {
			r.add("cluster", time.Time{}, "virtual address %s is on no node: the error log of each says why", a.Address)
		}
		if a.Problem != "" {
			r.add("node", time.Time{}, "it cannot hold virtual address %s: %s", a.Address, a.Problem)
		}
	}
	for _, text := range c.Straying {
		r.add("cluster", time.Time{}, "out of step: node %s", text)
	}
	for _, text := range c.Differing {
		r.add("cluster", time.Time{}, "another configuration: node %s", text)
	}
	for _, n := range c.Older {
		r.add("cluster", time.Time{}, "node %s runs an older version: newer kinds of changes are refused", n)
	}
}

func (r *report) judgeUpstream(u *control.Upstream) {
	usable := false
	for _, s := range u.Servers {
		if len(s.Peers) == 0 {
			r.add("upstream", time.Time{}, "%s: %s has no address yet", u.Name, s.Server)
		}
		for _, p := range s.Peers {
			usable = usable || p.State == "up"
			if p.State == "unavail" || p.State == "unhealthy" {
				r.add("upstream", p.Since, "%s: %s is %s%s", u.Name, p.Addr, p.State, behind(": ", p.Why))
			}
		}
	}
	if !usable && len(u.Servers) > 0 {
		r.add("upstream", time.Time{}, "%s: no server is up", u.Name)
	}
}

// behind puts a text after a mark, if there is one.
func behind(mark, text string) string {
	if text == "" {
		return ""
	}
	return mark + text
}

// judgeCertificate tells of one that ends soon: in two weeks, or, of one that is for less than ten, in a fifth of its time.
// Whatever renews it should have done so.
func (r *report) judgeCertificate(c *control.CertificateStatus, now time.Time) {
	soon := min(14*24*time.Hour, c.Until.Sub(c.From)/5)
	name := fmt.Sprintf("%s (%s)", c.File, strings.Join(c.Names[:min(3, len(c.Names))], ", "))
	switch left := c.Until.Sub(now); {
	case left <= 0:
		r.add("certificate", c.Until, "%s has expired", name)
	case left < soon:
		r.add("certificate", time.Time{}, "%s expires in %s, at %s", name, roughly(left), c.Until.Local().Format(time.DateTime))
	}
}

// roughly tells a time in one unit.
func roughly(d time.Duration) string {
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

// mostTroubles is how many troubles are told in words.
const mostTroubles = 25

func (r *report) write(w io.Writer) {
	fmt.Fprintf(w, "%s: %s\n", printable(r.who()), r.verdict())
	var t table
	for _, x := range r.Troubles[:min(mostTroubles, len(r.Troubles))] {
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
	if more := len(r.Troubles) - mostTroubles; more > 0 {
		fmt.Fprintf(w, "and %d more: --json has all\n", more)
	}
	for _, a := range cmp.Or(r.Cluster, &control.ClusterStatus{}).Addresses {
		if a.Warning != "" {
			fmt.Fprintln(w, printable("warning: virtual address "+a.Address+": "+a.Warning))
		}
	}
	fmt.Fprintln(w, printable(r.summary()))
}

// who names the node that tells.
func (r *report) who() string {
	node := control.NodeName{ID: r.ID, Name: r.Node}.String()
	if r.Cluster == nil {
		return "weir " + r.Version + ", alone"
	}
	return fmt.Sprintf("weir %s, %s of %s, %s", r.Version, node, r.Cluster.Name, r.Cluster.Part)
}

func (r *report) verdict() string {
	switch len(r.Troubles) {
	case 0:
		return "all is well"
	case 1:
		return "one thing is not well"
	}
	return fmt.Sprintf("%d things are not well", len(r.Troubles))
}

// summary counts what there is.
func (r *report) summary() string {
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
