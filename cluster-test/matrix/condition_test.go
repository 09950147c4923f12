package matrix

import (
	"errors"
	"os"

	"github.com/weir-lb/weir/internal/testing/controltest"
	"github.com/weir-lb/weir/internal/testing/testbuild"
)

// condition is a column of the matrix: something that is wrong with some nodes.
type condition struct {
	name string
	// impair gives the nodes the condition, and returns the function that removes its cause and does nothing else.
	impair func(c *cluster, nodes []*node) (repair func())
	// cause matches the words, besides the name of a node, with which a command may explain its failure.
	cause string
	needs string // the prerequisites, for the message of a skipped cell

	harmless     bool // the nodes can do everything
	keepsRaft    bool // the nodes still count for the quorum, so a command knows its outcome
	partitions   bool // the nodes cannot know that others serve, so they stay ready and may hold the virtual IP
	stopsServing bool // the nodes cannot serve the site
	restarts     bool // the nodes lose what they do not store
	losesState   bool // the nodes are no members, and have stored nothing
	minorityOnly bool // all nodes cannot have it at once

	// These fields describe the cluster.
	needsProcesses    bool // a simulation cannot have it
	ownDisk           bool // each data directory is on a disk of its own
	startsWithRelease bool // the nodes start with the last release
	extraNodes        int  // beyond three
}

func conditions() []*condition {
	return []*condition{
		{name: "healthy", harmless: true, impair: each(func(*node) func() { return func() {} })},
		diskCondition("full-disk", fillDisk),
		diskCondition("read-only-disk", func(n *node) func() { return n.disk().MakeReadOnly() }),
		diskCondition("hung-disk", func(n *node) func() { return n.disk().Hang() }),
		{name: "raft-port-blocked", cause: "reach|timed out", impair: each(blockRaftPort)},
		{
			name: "cannot-load", cause: "version|load|unknown directive|is starting", keepsRaft: true, stopsServing: true, restarts: true,
			impair: restartWith(breakLocalInclude),
		},
		{
			name: "no-dns", cause: "version|load|not found|is starting", keepsRaft: true, stopsServing: true, restarts: true,
			impair: restartWith(blockDNS),
		},
		{name: "frozen", cause: "reach|respond", stopsServing: true, needsProcesses: true, impair: each(freeze)},
		{name: "killed", cause: "reach|running|No such process", stopsServing: true, restarts: true, impair: each(kill)},
		{name: "cut-off", cause: "reach", partitions: true, impair: each((*node).cutOff)},
		{
			name: "joining", cause: "member|join|current version|is starting", stopsServing: true, restarts: true, losesState: true,
			minorityOnly: true, extraNodes: 1, impair: each(replaceWithJoiningNode),
		},
		{
			name: "last-binary", cause: "older", needs: "the commit " + testbuild.LastRelease, harmless: true,
			startsWithRelease: true, needsProcesses: true, impair: each(upgradeLater),
		},
	}
}

// lacks reports whether the nodes run a release without the operation.
func (c *condition) lacks(o *operation) bool { return c.startsWithRelease && o.unreleased }

// each returns a function that impairs one node after the other.
func each(impair func(*node) (repair func())) func(*cluster, []*node) func() {
	return func(_ *cluster, nodes []*node) func() {
		var repairs []func()
		for _, n := range nodes {
			repairs = append(repairs, impair(n))
		}
		return func() {
			for _, repair := range repairs {
				repair()
			}
		}
	}
}

// restartWith returns a function that stops the nodes, impairs them and starts them again.
func restartWith(impair func(*node) (repair func())) func(*cluster, []*node) func() {
	return func(c *cluster, nodes []*node) func() {
		for _, n := range nodes {
			n.Quit()
		}
		repair := each(impair)(c, nodes)
		for _, n := range nodes {
			n.launch()
		}
		return repair
	}
}

func diskCondition(name string, fault func(*node) (repair func())) *condition {
	return &condition{
		name:    name,
		cause:   "disk|space|Raft|not permitted",
		needs:   "loop devices, ext4, e2fsprogs and fsfreeze",
		ownDisk: true,
		impair:  each(fault),
	}
}

// fillDisk waits for the node's periodic check. Until then its writes succeed, and a rolling upgrade would begin.
func fillDisk(n *node) (repair func()) {
	repair = n.disk().Fill()
	n.c.await(n.Name+" to notice its full disk", func() error {
		status, err := query(n, (*controltest.Client).Status)
		if err == nil && status.RaftStopped == "" {
			err = errors.New("it runs Raft")
		}
		return err
	})
	return repair
}

// blockRaftPort drops the node's connections from and to that port. Gossip continues.
func blockRaftPort(n *node) (repair func()) {
	openInput := n.dropIncoming(n.raftPort())
	openOutput := n.dropOutgoing(n.raftPort())
	return func() {
		openInput()
		openOutput()
	}
}

func breakLocalInclude(n *node) (repair func()) {
	n.c.must(os.WriteFile(n.Path(localInclude), []byte("no_such_directive;"), 0o644))
	return func() { n.c.must(os.Truncate(n.Path(localInclude), 0)) }
}

func blockDNS(n *node) (repair func()) { return n.dropOutgoing(53) }

func kill(n *node) (repair func()) {
	n.Kill()
	return n.launch
}

func freeze(n *node) (repair func()) {
	n.process().Freeze()
	return n.process().Thaw
}

// replaceWithJoiningNode replaces the node with an empty one that cannot finish joining, because the leader cannot connect to it.
func replaceWithJoiningNode(n *node) (repair func()) {
	c := n.c
	n.Quit()
	c.await("the removal of "+n.Name, func() error {
		if r := c.nodeAfter(n).weir("cluster", "remove", n.Name); r.exitCode != 0 {
			return errors.New(r.output)
		}
		return nil
	})
	c.must(errors.Join(os.RemoveAll(n.Path("data")), os.RemoveAll(n.Path("cache/pages"))))
	repair = n.dropIncoming(n.raftPort())
	n.launch()
	return repair
}

// upgradeLater repairs a node that has run a release from its start, unless the operation has upgraded it.
func upgradeLater(n *node) (repair func()) {
	return func() {
		m := n.process()
		old := m.binary
		m.binary = m.Cluster.Binary
		if running, _ := m.executable(); running == old {
			n.c.mustRun(n, "upgrade", "--binary", m.binary, "--watch", "500ms")
			n.trackUpgrade()
		}
	}
}
