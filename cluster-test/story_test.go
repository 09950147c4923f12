package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/cluster-test/program"
	"github.com/weir-lb/weir/node/control"
)

// day is a bad one in the life of a cluster that is used: clients go on with their logins, operators change servers at every
// node, and a story tells what goes wrong. Its verbs are those of the cluster and its nodes.
type day struct {
	*cluster
	visitors *visitors
	workload *workload
	book     *book
	days     int // how often it has lived
	measured []string
}

// story is a row of the table.
type story struct {
	id    string
	what  string
	nodes int
	links bool // cables are cut, for which there must be a network
	tell  func(d *day)
}

// How much there is to do on a bad day, and what is agreed on by all how soon after it.
const (
	someClients   = 12
	someOperators = 6
	someServers   = 8
	healing       = 5 * time.Second
	stuck         = 30 * time.Second // after which nodes are asked what they do
)

// newDay starts a cluster that is used, in a network where that is possible.
func newDay(t *testing.T, s story) *day {
	t.Helper()
	var net *network.Network
	if s.links || network.Possible() {
		net = network.New(t, "10.77.0.0/24")
	}
	d := &day{cluster: newClusterIn(t, net, s.nodes)}
	d.proxied = "health_check uri=/health interval=1s; proxy_connect_timeout 1s; proxy_read_timeout 10s;"
	d.workload = newWorkload(d.cluster)
	d.startApps("upstream many { zone many 1m; server 127.0.0.1:1; } " + d.workload.config + d.addVirtualIP())
	d.workload.prepare()
	d.visitors = d.visit(someClients)
	return d
}

// live has clients and operators at work while the story is told, and checks what must be true of every day.
func (d *day) live(tell func(d *day)) {
	d.t.Helper()
	working, stop := context.WithCancel(d.t.Context())
	defer stop()
	d.book = &book{cluster: d.cluster, part: d.days}
	d.days++
	d.visitors.stay(d.cluster, func() {
		var operators sync.WaitGroup
		for who := range someOperators {
			operators.Go(func() { d.book.work(working, who, someServers) })
		}
		d.workload.run(func() {
			defer d.watchVirtualIP()()
			tell(d)
			d.heals()
		})
		stop()
		operators.Wait()
	})
	d.book.check(d.t)
	d.measured[len(d.measured)-1] += "; " + d.workload.check()
	d.await("the same servers on all nodes", d.equal)
}

// heals waits until what is agreed on from now on is in force on every node.
func (d *day) heals() {
	d.t.Helper()
	began, before := time.Now(), d.waited()
	late := time.AfterFunc(stuck, func() {
		if time.Since(began)-max(0, d.waited()-before) > healing { // threads that have ended take theirs along
			d.tellStacks()
		}
	})
	defer late.Stop()
	d.awaitFormed()
	index := d.changed(d.nodes[0])
	for _, n := range d.nodes {
		d.await("all that was agreed on, at "+n.name, func() error {
			s, err := n.client().Status(d.t.Context())
			if err == nil && s.Applied < index {
				err = fmt.Errorf("it has applied %d of %d", s.Applied, index)
			}
			return err
		})
	}
	took := time.Since(began)
	if waited := max(0, d.waited()-before); took-waited > healing {
		d.t.Errorf("all nodes agree %v after the end, of which they waited %v for a processor", took, waited)
	}
	d.note("all agreed after %.1f s", took)
}

// changed has a server added at a node and removed again, and returns where that stands in the log.
func (d *day) changed(n *clusterNode) uint64 {
	d.t.Helper()
	for _, kind := range []string{"add", "remove"} {
		what, request := deed{"10.1.0.1:80", kind, 1}, control.NewRequest()
		d.await("a change at "+n.name, func() error { return what.ask(d.t.Context(), n, request) })
	}
	s, err := n.client().Status(d.t.Context())
	if err != nil {
		d.t.Fatal(err)
	}
	return s.Applied
}

// equal tells, by an error, that nodes know other servers than the first one.
func (d *day) equal() error {
	var first string
	for _, n := range d.nodes {
		list, err := n.client().Upstreams(d.t.Context())
		if err != nil {
			return err
		}
		for _, u := range list {
			for i := range u.Servers {
				u.Servers[i].Peers = nil // which are as this node sees them
			}
		}
		text, err := json.Marshal(list)
		if first == "" {
			first = string(text)
		}
		if err = errors.Join(err); err != nil || string(text) != first {
			return fmt.Errorf("%s: %s, not %s, %w", n.name, text, first, err)
		}
	}
	return nil
}

// writes has a change made at a node, as soon as that is possible.
func (d *day) writes(n *clusterNode) {
	d.t.Helper()
	began := time.Now()
	d.changed(n)
	d.note("changes again after %.1f s", time.Since(began))
}

// adds has a server added at a node that may not hear what is agreed on.
func (d *day) adds(n *clusterNode) {
	d.t.Helper()
	what, request := deed{"10.1.0.3:80", "add", 1}, control.NewRequest()
	d.await("an addition at "+n.name, func() error { return what.ask(d.t.Context(), n, request) })
}

// refuses has a change refused at a node that knows no majority: within five seconds, or at once if nobody wants to wait.
func (d *day) refuses(n *clusterNode) {
	d.t.Helper()
	d.await("a refusal at "+n.name, func() error {
		client, wait := n.client(), time.Duration(0)
		client.Wait = &wait
		_, err := client.AddServer(d.t.Context(), "many", control.NewServer{Server: "10.1.0.2:80"})
		var told *control.Failure
		if !errors.As(err, &told) || told.Code != control.NoQuorum {
			return fmt.Errorf("it says %v", err)
		}
		return nil
	})
}

// rotates has a new key for cookies made at a node, as soon as all have the one before it.
func (d *day) rotates(n *clusterNode) {
	d.t.Helper()
	d.await("another key", func() error {
		_, err := n.client().Rotate(d.t.Context(), control.Rotation{Rings: []string{"sticky"}})
		return err
	})
}

// served has a client without a cookie served by a node.
func (d *day) served(n *clusterNode) {
	d.t.Helper()
	if got := n.seen(4); strings.Trim(got, "onetw ") != "" {
		d.t.Errorf("%s sends clients to %q", n.name, got)
	}
}

// lasts lets things be as they are for a while.
func (d *day) lasts(while time.Duration) {
	select {
	case <-time.After(while):
	case <-d.t.Context().Done():
	}
}

// starve lets the nodes run for 10 of 50 ms only.
func (d *day) starve(lasting time.Duration) {
	d.model.throttled.Store(true)
	defer d.model.throttled.Store(false)
	for over := time.Now().Add(lasting); time.Now().Before(over); {
		for _, n := range d.nodes {
			n.Signal(syscall.SIGSTOP)
		}
		d.lasts(40 * time.Millisecond)
		for _, n := range d.nodes {
			n.Signal(syscall.SIGCONT)
		}
		d.lasts(10 * time.Millisecond)
	}
}

// others are all nodes that run but one.
func (d *day) others(but *clusterNode) []*clusterNode {
	return slices.DeleteFunc(d.running(), func(n *clusterNode) bool { return n == but })
}

// split cuts nodes off from all others. Clients and servers reach them.
func (d *day) split(off ...*clusterNode) {
	rest := slices.DeleteFunc(slices.Clone(d.nodes), func(n *clusterNode) bool { return slices.Contains(off, n) })
	d.net.Split(hosts(off...), hosts(rest...))
}

func hosts(nodes ...*clusterNode) (list []*network.Host) {
	for _, n := range nodes {
		list = append(list, n.host)
	}
	return list
}

// note adds to what the table tells of the story. Times are in seconds.
func (d *day) note(format string, took time.Duration) {
	d.measured = append(d.measured, fmt.Sprintf(format, took.Seconds()))
}

// TestStories tells all stories, and prints a table.
func TestStories(t *testing.T) {
	program.Story(t)
	buildWeir(t) // in nobody's time
	t.Cleanup(printProofs)
	fmt.Printf("%-4s %-62s %-7s %5s  %s\n", "", "story", "result", "s", "measured")
	for _, s := range slices.Concat(killed(), cut(), upkept()) {
		t.Run(s.id, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			var d *day
			defer func() {
				result, measured := "ok", ""
				if t.Failed() {
					result = "FAILED"
				} else if t.Skipped() {
					result = "skipped"
				}
				if d != nil {
					measured = strings.Join(d.measured, ", ")
				}
				fmt.Fprintf(os.Stdout, "%-4s %-62s %-7s %5.1f  %s\n", s.id, s.what, result, time.Since(began).Seconds(), measured)
			}()
			d = newDay(t, s)
			d.live(s.tell)
		})
	}
}
