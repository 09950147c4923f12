package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/control"
)

// clusterSubcommands returns the subcommands of `weir cluster`.
func clusterSubcommands() []subcommand {
	return []subcommand{
		{"status", "", "this node, the leader, the quorum, keys, and trouble if there is any", 0, 0, readOptions(), clusterStatus},
		{"members", "", "the nodes", 0, 0, readOptions(), clusterMembers},
		{"restart", "", "start each node anew, one after the other, without a lost request", 0, 0, upgradeOptions()[1:], clusterRestart},
		{"upgrade", "", "likewise with a new program, which is on each node already", 0, 0, upgradeOptions(), clusterUpgrade},
		{"transfer", "", "make another node the leader", 0, 0, nil, clusterTransfer},
		{"leave", "", "remove this node for good", 0, 0, changeOptions(), clusterLeave},
		{"remove", "NODE", "remove a node for good, by name or id", 1, 1, changeOptions(), clusterRemove},
		{"recover", "", "go on with this node as the only voter, when most are lost for good", 0, 0, []string{"--cluster-id"}, clusterRecover},
		{"keys", "rotate [RING]...", "make new keys: sticky, ticket, gossip, or secret if it was stolen", 1, 5, changeOptions(), clusterKeys},
	}
}

func clusterStatus(ctx context.Context, e *nodeCommand) error {
	s, err := e.client.Status(ctx)
	if err != nil {
		return err
	}
	return e.print(s, func(w io.Writer) { writeStatus(w, &s) })
}

// writeStatus prints the cluster status, one fact per line.
func writeStatus(w io.Writer, s *control.Status) {
	var t table
	if s.Closed != "" {
		t.row("closed:", "to clients: "+s.Closed)
	}
	node := control.NodeName{ID: s.ID, Name: s.Node}.String()
	if c := s.Cluster; c == nil {
		t.row("cluster:", "none, this node is alone")
		t.row("node:", node)
	} else {
		t.row("cluster:", c.Name+clusterID(c))
		if c.Awaits != "" {
			t.row("waiting:", c.Awaits)
		}
		t.row("node:", fmt.Sprintf("%s (%s), %s", node, s.ID, c.Part))
		leader := "none is known"
		if c.Leader != nil {
			leader = c.Leader.String()
		}
		t.row("leader:", leader)
		if s.Stopped == "" {
			t.row("quorum:", quorumText(c))
		}
		for _, n := range c.Straying {
			t.row("out of step:", n)
		}
		for _, d := range c.Differing {
			t.row("differs:", d)
		}
		if len(c.Older) > 0 {
			t.row("older:", control.JoinNames(c.Older)+": newer kinds of changes are refused until all nodes run the newer version")
		}
	}
	if c := s.Cluster; c != nil {
		for _, a := range c.Addresses {
			holders := "on no node"
			if len(a.Nodes) > 0 {
				holders = "on " + control.JoinNames(a.Nodes)
			}
			t.row("address:", a.Address+" "+holders+withPrefix("; not on this node: ", a.Problem)+withPrefix("; warning: ", a.Warning))
		}
	}
	if s.Stopped != "" {
		t.row("stopped:", "this node takes no part in Raft: "+s.Stopped)
	}
	t.row("applied:", strconv.FormatUint(s.Applied, 10))
	t.row("version:", s.Version)
	if s.Data == "" {
		t.row("data:", "none, changes are lost when weir stops")
	} else {
		t.row("data:", s.Data)
	}
	for _, r := range s.Rings {
		t.row(r.Ring+" keys:", ringText(&r))
	}
	if n := s.Checks; n != nil {
		t.row("checks:", fmt.Sprintf("%d of %d servers by this node, %d unhealthy; %d requests, %d failed", n.Here, n.Peers, n.Unhealthy, n.Probes, n.Fails))
	}
	if c := s.Cluster; c != nil {
		t.row("gossip:", gossipText(&c.Gossip))
		if n := c.Sessions; n != nil {
			t.row("sessions:", fmt.Sprintf("%d of at most %d, %d evicted", n.Kept, n.Room, n.Evicted))
			t.row("", fmt.Sprintf("told to other nodes: %d, %d wait, %d lost", n.Sent, n.Waiting, n.Lost))
			t.row("", fmt.Sprintf("asked of other nodes: %d, %d found there; %d not asked", n.Asked, n.Found, n.Unasked))
		}
	}
	t.write(w)
}

// gossipText summarizes the gossip error counters.
func gossipText(g *control.GossipStatus) string {
	text := fmt.Sprintf("%d refused", g.Refused())
	var reasons []string
	for _, part := range []struct {
		n    uint64
		what string
	}{{g.Strangers, "without our key"}, {g.Outside, "from addresses that are not allowed"}, {g.Malformed, "malformed"}, {g.Oversized, "too long"}, {g.Unknown, "of no member"}, {g.Replayed, "replayed"}} {
		if part.n > 0 {
			reasons = append(reasons, fmt.Sprintf("%d %s", part.n, part.what))
		}
	}
	if reasons != nil {
		text += " (" + strings.Join(reasons, ", ") + ")"
	}
	return fmt.Sprintf("%s, %d dropped for want of room, %d pings by TCP only", text, g.Dropped+g.Full, g.TCPOnly)
}

func clusterID(c *control.ClusterStatus) string {
	if c.ID == "" {
		return " (not formed yet)"
	}
	return " (" + c.ID + ")"
}

// quorumText describes the voters and whether there is a quorum.
func quorumText(c *control.ClusterStatus) string {
	text := fmt.Sprintf("%d voters", c.Voters)
	if c.NonVoters > 0 {
		text += fmt.Sprintf(", %d others", c.NonVoters)
	}
	if len(c.Missing) > 0 {
		text += ", missing: " + control.JoinNames(c.Missing)
	}
	if !c.Quorum {
		return "no, " + text + "; requests are served, changes are refused"
	}
	return "yes, " + text
}

func ringText(r *control.RingStatus) string {
	var keys []string
	for _, k := range r.Keys {
		keys = append(keys, fmt.Sprintf("%d %s", k.ID, k.State))
	}
	if keys == nil {
		return "none"
	}
	return strings.Join(keys, ", ")
}

func clusterMembers(ctx context.Context, e *nodeCommand) error {
	list, err := e.client.Members(ctx)
	if err != nil {
		return err
	}
	return e.print(list, func(w io.Writer) { writeMembers(w, list, time.Now()) })
}

func writeMembers(w io.Writer, list []control.Member, now time.Time) {
	var t table
	holds := slices.ContainsFunc(list, func(m control.Member) bool { return len(m.Addresses) > 0 })
	row := func(holding, problem string, cells ...string) {
		if holds {
			cells = append(cells, holding)
		}
		t.row(append(cells, problem)...)
	}
	row("HOLDS", "TROUBLE", "NODE", "ADDRESS", "ROLE", "STATE", "SINCE", "APPLIED", "ID")
	for _, m := range list {
		name, since, addr := m.String(), "-", m.Addr
		if m.Self {
			name += " *"
		}
		if !m.Since.IsZero() {
			since = now.Sub(m.Since).Round(time.Second).String()
		}
		if addr == "" {
			addr = "-"
		}
		holding := "-"
		if len(m.Addresses) > 0 {
			holding = strings.Join(m.Addresses, ",")
		}
		row(holding, m.Trouble, name, addr, m.Part, memberState(&m), since, strconv.FormatUint(m.Applied, 10), m.ID)
	}
	t.write(w)
}

func memberState(m *control.Member) string {
	switch {
	case !m.Alive:
		return "dead"
	case m.Draining:
		return "draining"
	case !m.Ready:
		return "starting"
	}
	return "alive"
}

func clusterTransfer(ctx context.Context, e *nodeCommand) error {
	o, err := e.client.TransferLeadership(ctx)
	if o.Leader == "" {
		return e.printOutcome(o, err, "the leader has handed over; this node has not heard yet to whom")
	}
	return e.printOutcome(o, err, "node %s is the leader", o.Leader)
}

func clusterLeave(ctx context.Context, e *nodeCommand) error {
	o, err := e.client.Leave(ctx)
	return e.printOutcome(o, err, "this node has left its cluster; it goes on serving until it is stopped")
}

func clusterRemove(ctx context.Context, e *nodeCommand) error {
	o, err := e.client.RemoveNode(ctx, e.args[0])
	return e.printOutcome(o, err, "node %s is removed", e.args[0])
}

// clusterRecover requires the cluster ID as confirmation, because recovery cannot be undone.
func clusterRecover(ctx context.Context, e *nodeCommand) error {
	if e.option.clusterID == "" {
		s, err := e.client.Status(ctx)
		if err != nil {
			return err
		}
		if s.Cluster == nil {
			return errors.New("there is no cluster: the configuration has no \"cluster\" block")
		}
		if s.Cluster.Quorum {
			return fmt.Errorf("there is a quorum, and %s is the leader: nothing is to be recovered", s.Cluster.Leader)
		}
		return &usageError{fmt.Sprintf("what only other nodes know is lost by this. If so many of them are gone for good that there is no quorum, repeat it with --cluster-id %s", s.Cluster.ID)}
	}
	o, err := e.client.Recover(ctx, control.RecoverRequest{Cluster: e.option.clusterID})
	return e.printOutcome(o, err, "this node is the only voter; the others that are left join it again")
}

func clusterKeys(ctx context.Context, e *nodeCommand) error {
	if e.args[0] != "rotate" {
		return &usageError{"usage: weir cluster keys rotate [sticky|ticket|gossip|secret]..."}
	}
	o, err := e.client.RotateKeys(ctx, control.RotateRequest{Rings: e.args[1:]})
	return e.printOutcome(o, err, "new keys are in use as soon as all living nodes have them: %s", strings.Join(o.Rings, ", "))
}
